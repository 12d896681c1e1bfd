"""A command for the safe value does not expire behind an action, and does not end it."""

import contextlib
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest
from conftest import LONG_LEASE
from harness import Site, until
from rigging import HEAD, add_device, good, tool

import labkeeper
from labkeeper import Lab, Outcome
from labkeeper.driver._code import Code
from labkeeper.driver._twin import TwinServer

CODE = Code(Path(__file__).parent / "fridge")
HEATER, FIELD, VALVE, FAN = (f"hall/fridge/{name}" for name in ("heater", "field", "valve", "fan"))
# The lifetime of the commands. It is longer than the 2 s after which a trip restarts a driver.
EXPIRES_S = 3


@dataclass
class Hall:
    site: Site
    lab: Lab
    received: list[str]
    values: dict[str, str]

    def start(self, action: str) -> Outcome:
        """Switches the heater on, and returns once the action runs."""
        self.lab.set(HEATER, 8, wait="verified")
        self.received.clear()

        started = self.lab.call(f"hall/fridge/{action}", wait="committed")
        until(lambda: "PUMP 1" in self.received, "the action has started")
        return started

    def finish(self, action: Outcome) -> None:
        """Lets the action run to its end, which it must reach."""
        self.values["STAGE"] = "2"
        assert action.wait(until="written").state == "written"
        until(lambda: "PUMP 0" in self.received, "the instrument has the action's last line")

    def outlast(self, command: Outcome, seconds: float = EXPIRES_S + 1) -> None:
        """Waits until a command is older than this, and checks that it is still waiting."""
        committed = command.steps["committed"]
        until(lambda: (self.lab.now() - committed).total_seconds() > seconds, "the time has passed")
        assert self.lab.command(command.id).state == "committed"


@contextlib.contextmanager
def start_hall(folder: Path, nodes: int, node_toml: str) -> Iterator[Hall]:
    env = {"LABKEEPER_DRIVERS": str(folder / "drivers")}
    tool("install", CODE.folder, **env)

    with contextlib.closing(TwinServer(CODE.load("Fridge"))) as server:
        text = add_device(HEAD, CODE, "fridge", "Fridge", f"tcp://{server.address}")
        text = add_device(text, CODE, "cycle", "Cycle", "none")
        text = add_device(text, CODE, "regulator", "Regulator", "none")

        with (
            Site(folder, text, nodes=nodes, node_toml=node_toml, env=env) as site,
            labkeeper.connect(site.endpoints, timeout=60) as lab,
        ):
            site.wait_for_sessions()
            good(lab, HEATER)
            yield Hall(site, lab, server.twin.received, server.twin.values)


@pytest.fixture(scope="module")
def shared_hall(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hall]:
    with start_hall(tmp_path_factory.mktemp("fridge"), 1, LONG_LEASE) as hall:
        yield hall


@pytest.fixture
def hall(shared_hall: Hall) -> Iterator[Hall]:
    shared_hall.values["STAGE"] = "0"
    shared_hall.received.clear()
    yield shared_hall

    # This command waits for an action that the test has left running.
    shared_hall.values["STAGE"] = "2"
    shared_hall.lab.set(FAN, 0, wait="verified")


def test_safe_value_is_written_between_two_steps_and_other_values_wait(hall: Hall) -> None:
    action = hall.start("quick_steps")
    earlier = hall.lab.set(HEATER, 5)
    other = hall.lab.set(FAN, 1)

    hall.lab.set(HEATER, 0, wait="verified", expires=10)
    assert hall.lab.command(action.id).state == "dispatched"

    hall.finish(action)
    other.wait()
    assert hall.lab.command(earlier.id).state == "superseded"
    assert hall.received == ["PUMP 1", "HEATER 0", "PUMP 0", "FAN 1"]


def test_command_line_names_the_action_that_can_undo_the_safe_value(hall: Hall) -> None:
    def notes() -> str:
        command = [hall.site.program, "set", HEATER, "0", "--wait", "verified"]
        result = subprocess.run(command, env=hall.site.env, capture_output=True, check=True)
        return result.stderr.decode()

    action = hall.start("quick_steps")
    assert "labkeeper stop hall/fridge/quick_steps" in notes()

    hall.finish(action)
    assert "labkeeper stop" not in notes()


def test_safe_value_outlasts_a_slow_step_and_is_written_at_its_yield(hall: Hall) -> None:
    action = hall.start("slow_steps")
    command = hall.lab.set(HEATER, 0, expires=EXPIRES_S)
    hall.outlast(command)

    hall.values["STAGE"] = "1"
    until(lambda: "HEATER 0" in hall.received, "the safe value is written")
    assert command.wait(until="written").state in ("written", "verified")

    hall.finish(action)
    command.wait()
    assert hall.received == ["PUMP 1", "HEATER 0", "PUMP 0"]


def test_safe_value_follows_a_plain_method_and_another_value_expires(hall: Hall) -> None:
    action = hall.start("plain")
    other = hall.lab.set(FAN, 1, expires=EXPIRES_S)
    command = hall.lab.set(HEATER, 0, expires=EXPIRES_S)
    hall.outlast(command)
    until(lambda: hall.lab.command(other.id).state == "expired", "the other value has expired")

    hall.finish(action)
    command.wait()
    assert hall.received == ["PUMP 1", "PUMP 0", "HEATER 0"]


def test_clients_wait_for_as_long_as_the_safe_value_does(hall: Hall) -> None:
    action = hall.start("plain")

    with ThreadPoolExecutor() as pool:
        by_script = pool.submit(hall.lab.set, HEATER, 0, wait="verified", expires=EXPIRES_S)
        by_user = pool.submit(hall.site.json, "set", FIELD, 0, "--wait", "verified")
        try:
            setpoint = until(
                lambda: (latest := hall.lab.read(HEATER).setpoint).value == 0 and latest,
                "the setpoint is committed",
            )
            # A script's wait otherwise ends 7 s after the deadline.
            hall.outlast(hall.lab.command(setpoint.command_id), seconds=EXPIRES_S + 9)
        finally:
            hall.finish(action)

        assert by_script.result().state == by_user.result()["state"] == "verified"


def test_ramp_to_the_safe_value_runs_between_the_steps(hall: Hall) -> None:
    hall.lab.set(FIELD, 2, wait="verified")
    action = hall.start("quick_steps")

    hall.lab.set(FIELD, 0, ramp_per_s=1, wait="verified", expires=10)
    steps = [float(line.split()[1]) for line in hall.received if line.startswith("FIELD")]
    assert len(steps) > 2 and steps == sorted(steps, reverse=True) and steps[-1] == 0
    hall.finish(action)


def test_ramp_to_the_safe_value_starts_after_a_plain_method(hall: Hall) -> None:
    hall.lab.set(FIELD, 2, wait="verified")
    action = hall.start("plain")
    command = hall.lab.set(FIELD, 0, ramp_per_s=2, expires=EXPIRES_S)
    hall.outlast(command)

    hall.finish(action)
    command.wait()
    assert hall.values["FIELD"] == "0" and hall.received[2] != "FIELD 0"


def test_long_setter_reaches_the_safe_value_between_the_steps(hall: Hall) -> None:
    hall.lab.set(VALVE, 3, wait="verified")
    action = hall.start("quick_steps")

    hall.lab.set(VALVE, 0, wait="verified", expires=10)
    hall.finish(action)
    assert hall.received == ["PUMP 1", "VALVE 0", "PUMP 0"]


def test_safe_value_passes_an_action_whose_counter_is_being_watched(hall: Hall) -> None:
    action = hall.start("unanswered")
    hall.lab.set(HEATER, 0, wait="verified", expires=30)
    assert hall.lab.command(action.id).state == "dispatched"

    hall.values["STAGE"] = "1"
    assert action.wait(until="written").state == "written"
    assert hall.received == ["PUMP 1", "HEATER 0"]


def test_safe_action_outlasts_the_action_before_it(hall: Hall) -> None:
    action = hall.start("quick_steps")
    command = hall.lab.call("hall/fridge/vent", wait="committed", expires=EXPIRES_S)
    hall.outlast(command)

    hall.finish(action)
    command.wait(until="written")
    until(lambda: hall.received == ["PUMP 1", "PUMP 0", "VENT 1"], "the safe action has run")


def test_safe_value_keeps_its_place_behind_short_actions(hall: Hall) -> None:
    for _ in range(5):
        hall.lab.call("hall/fridge/boost", wait="committed")
    hall.lab.set(HEATER, 0, wait="verified")

    assert hall.received == [*["HEATER 9"] * 5, "HEATER 0"]


def test_cleanup_of_a_stopped_run_passes_the_action_of_that_run(hall: Hall) -> None:
    good(hall.lab, "hall/cycle/state")
    run = hall.lab.start_run("hall/cycle")
    until(lambda: "PUMP 1" in hall.received, "the action has started")

    hall.lab.stop_run(run)
    assert hall.lab.wait_run(run, check=False).state == "stopped"
    assert hall.received == ["HEATER 8", "PUMP 1", "HEATER 0"]


def test_action_of_an_actor_sees_the_safe_value_and_cannot_replace_it(hall: Hall) -> None:
    power = "hall/regulator/power"
    good(hall.lab, power)
    action = hall.lab.call("hall/regulator/regulate", wait="committed")
    until(lambda: hall.lab.command(action.id).progress, "the action has assigned its power")

    command = hall.lab.set(power, 0, wait="verified", expires=10)
    action.wait(until="written")

    assert hall.lab.measure("hall/regulator/cycles").value == 1
    assert hall.lab.measure(power).value == 0
    assert hall.lab.read(power).setpoint.command_id == command.id


def test_new_owner_writes_a_safe_value_whose_deadline_passed_behind_an_action(
    tmp_path: Path,
) -> None:
    with start_hall(tmp_path, 3, "") as hall:
        action = hall.start("plain")
        # The new owner gets the whole lifetime to start the driver.
        command = hall.lab.set(HEATER, 0, expires=15)
        hall.outlast(command, seconds=16)

        hall.site.owner("hall").kill()
        command.wait()
        assert hall.lab.command(action.id).state == "unknown"
        assert hall.received == ["PUMP 1", "HEATER 0"]
