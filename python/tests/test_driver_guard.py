"""The write guard, failing getters and the orderly stop of a Python driver, on each kind of link.
The instrument's state decides.
"""

import contextlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from conftest import LONG_LEASE
from harness import Site, old_package, until
from rigging import HEAD, add_device, good, running, seen, state_of, tool

import labkeeper
from labkeeper.driver import Driver, Link, WriteRefused, action, on, tag
from labkeeper.driver._code import Code
from labkeeper.driver._execution._events import Events
from labkeeper.driver._execution._guard import ASKS_MAX, Guard
from labkeeper.driver._execution._harmless import is_harmless, is_plain_query
from labkeeper.driver._twin import TwinServer

CODE = Code(Path(__file__).parent / "guarded")
INTERLOCK = (
    '[interlocks.door]\nstage = "interlock"\nrequire = "hall/door/level < 5"\n'
    'tags = ["hall/unit/power"]\nmax_age = "1m"\n'
)
Start = Callable[..., tuple[Site, labkeeper.Lab, Any]]
on_every_link = pytest.mark.parametrize("link", ["tcp", "own", "host"])


@pytest.fixture(scope="module")
def env(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    env = {"LABKEEPER_DRIVERS": str(tmp_path_factory.mktemp("drivers"))}
    tool("install", CODE.folder, **env)
    return env


@pytest.fixture
def start(tmp_path: Path, env: dict[str, str]) -> Iterator[Start]:
    """Starts a node whose device `unit` has this class and link. Returns the site, a client and the
    instrument.
    """
    with contextlib.ExitStack() as stack:

        def start(
            cls: str,
            link: str,
            *,
            has_interlock: bool = False,
            interlock_keys: str = "",
            host_env: dict[str, str] | None = None,
            **keys: Any,
        ) -> Any:
            server = stack.enter_context(contextlib.closing(TwinServer(CODE.load(cls))))
            # The driver's own socket times out before the device does.
            timeout = float(keys.setdefault("timeout", "20s").removesuffix("s")) * 0.7
            if link == "host":
                options = [
                    f"--class={cls}",
                    "--listen=127.0.0.1:0",
                    f"--state={tmp_path / 'state'}",
                    f"--set=cable={server.address}",
                ]
                command = [
                    sys.executable,
                    "-m",
                    "labkeeper.driver",
                    "host",
                    CODE.folder,
                    *options,
                    f"--set=timeout={timeout}",
                ]
                host = stack.enter_context(
                    running(
                        *command,
                        stdout=subprocess.PIPE,
                        text=True,
                        env=os.environ | (host_env or {}),
                    )
                )
                link = host.stdout.readline().split()[-1]
            elif link == "own":
                keys["settings"] = {"cable": server.address, "timeout": timeout}
            else:
                link = f"tcp://{server.address}"
            text = add_device(HEAD, CODE, "unit", cls, link, **keys)
            if has_interlock:
                text = (
                    add_device(
                        add_device(text, CODE, "door", "Knob", "own"), CODE, "demand", "Knob", "own"
                    )
                    + INTERLOCK
                    + interlock_keys
                )
            site = stack.enter_context(Site(tmp_path, text, nodes=1, node_toml=LONG_LEASE, env=env))
            lab = stack.enter_context(labkeeper.Lab(site.endpoints, timeout=30))
            good(lab, "hall/unit/pid")
            return site, lab, server.twin

        yield start


def wait_for_subscription_alarm(lab: labkeeper.Lab) -> None:
    until(
        lambda: any(alarm.active and "subscription_failed" in alarm.name for alarm in lab.alarms()),
        "the refusal raises an alarm",
    )


@on_every_link
def test_no_method_overrides_a_tripped_interlock_and_a_planned_stop_closes_the_driver(
    start: Start, link: str
) -> None:
    site, lab, heater = start("Heater", link, has_interlock=True)
    until(
        lambda: {"P 1", "RAW 1"} <= set(heater.writes),
        "the first reading is handled once the interlock has a verdict",
    )
    baking = lab.run("hall/unit/bake", wait="committed")
    until(lambda: "P 70" in heater.writes, "the action heats")
    lab.set("hall/door/level", 9)
    with pytest.raises(labkeeper.OutcomeUnknown, match="interlock door"):
        baking.wait(30, until="written")
    until(lambda: "BAKED" in heater.writes, "the cleanup has run")

    lab.set("hall/demand/level", 50)
    good(
        lab,
        "hall/unit/subscription_error",
        lambda text: "regulate: " in text and "bypass: " in text,
    )
    good(lab, "hall/unit/demand", lambda demand: demand == 50)
    wait_for_subscription_alarm(lab)
    with pytest.raises(labkeeper.OutcomeUnknown, match="interlock door"):
        lab.run("hall/unit/boost")
    assert lab.run("hall/unit/boost_in_thread").result is False
    assert lab.measure("hall/unit/power").value == 0
    assert set(heater.writes[heater.writes.index("P 0") :]) - {"LOCAL"} == {"P 0", "BAKED"}

    heater.writes.clear()
    site.apply(HEAD)
    until(lambda: "LOCAL" in heater.writes, "close() has reached the instrument")


def test_running_action_goes_on_during_the_delay_of_an_interlock(start: Start) -> None:
    site, lab, heater = start("Heater", "tcp", has_interlock=True, interlock_keys='delay = "1h"\n')
    until(lambda: "healthy" in site.cli("interlocks"), "the interlock has a verdict")
    lab.run("hall/unit/bake", wait="committed")
    until(lambda: "P 70" in heater.writes, "the action heats")

    lab.set("hall/door/level", 9)
    until(lambda: "pending" in site.cli("interlocks"), "the delay runs")

    steps = heater.writes.count("P 70")
    until(lambda: heater.writes.count("P 70") > steps + 10, "the action takes further steps")
    assert not {"P 0", "BAKED"} & set(heater.writes)


def test_host_of_0_3_0_works_and_its_on_methods_pause_during_a_trip(
    start: Start, tmp_path: Path
) -> None:
    _, lab, heater = start(
        "Heater", "host", has_interlock=True, host_env=old_package("0.3.0", tmp_path)
    )
    until(lambda: {"P 1", "RAW 1"} <= set(heater.writes), "the first reading is handled")
    lab.set("hall/door/level", 9)
    until(lambda: heater.values["P"] == "0", "the heater is off")
    lab.set("hall/demand/level", 50)
    good(lab, "hall/unit/subscription_error", lambda text: "install it again" in text)
    wait_for_subscription_alarm(lab)
    assert not {"P 50", "RAW 50"} & set(heater.writes)
    lab.set("hall/door/level", 1)
    good(lab, "hall/unit/demand", lambda demand: demand == 50)


def test_runtime_of_0_3_0_runs_on_methods_during_a_trip_without_their_sends(
    start: Start, tmp_path: Path, env: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(env, "LABKEEPER_DRIVERS", str(tmp_path / "drivers"))
    tool("install", CODE.folder, **(old_package("0.3.0", tmp_path) | env))
    _, lab, heater = start("Heater", "tcp", has_interlock=True)
    until(lambda: {"P 1", "RAW 1"} <= set(heater.writes), "the first reading is handled")
    lab.set("hall/door/level", 9)
    until(lambda: heater.values["P"] == "0", "the heater is off")
    lab.set("hall/demand/level", 50)
    good(lab, "hall/unit/demand", lambda demand: demand == 50)
    good(lab, "hall/unit/subscription_error", lambda text: "install it again" in text)
    wait_for_subscription_alarm(lab)
    assert not {"P 50", "RAW 50"} & set(heater.writes)


def test_only_harmless_work_runs_under_a_restriction_and_a_caught_refusal_is_reported(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    class Oven(Driver):
        def __init__(self) -> None:
            self.history: list[float] = []
            self.ports = {"main": sys.stdout}

        @tag
        def power(self) -> float:
            return 0

        @power.write
        def write_power(self, value: float) -> None:
            self.flush()

        def flush(self) -> None:
            self.ports["main"].flush()

        @on("a/b/c")
        def regulate(self, reading: Any) -> None:
            self.history.append(time.time() + self.power())
            with contextlib.suppress(WriteRefused):
                self.write_power(float(reading))

    monkeypatch.setattr(Link, "_before_send", vars(Link)["_before_send"])
    guard, oven = (
        Guard(
            lambda ask: SimpleNamespace(refusal="held" if ask["write"] else "", valid_ns=10**18),
            "own",
        ),
        Oven(),
    )
    guard.install(Oven)
    events = Events(oven, lambda: None, guard)
    events.simulate("a/b/c", 5.0)
    events.handle_next("a tag is held")
    assert (len(oven.history), events.problem()) == (
        1,
        "regulate: the write of power was refused: held",
    )
    for harmful in (
        oven.flush,
        lambda: [oven.flush() for _ in "a"],
        lambda: os.write(1, b""),
        lambda: vars(oven),
    ):
        assert not is_harmless(oven, harmful)
    lines = [b"KRDG? A\n", b":SOUR:VOLT?\r\n", b"MEAS:VOLT?\n", b"P?;P 5\n", b"P?\nP 5\n", b"P 5\n"]
    assert list(filter(is_plain_query, lines)) == lines[:2]


@pytest.mark.parametrize("link", ["own", "host"])
def test_stalled_process_does_not_write_after_the_deadline(start: Start, link: str) -> None:
    _, lab, heater = start("Heater", link, poll="1h")
    lab.set("hall/unit/power", 1, wait="verified")
    os.kill(pid := good(lab, "hall/unit/pid"), signal.SIGSTOP)
    until(lambda: state_of(pid) == "T", "the process has stopped")
    lab.set("hall/unit/power", 71, expires=1, check=False)
    deadline = time.monotonic() + 1.1
    until(lambda: time.monotonic() > deadline, "the deadline has passed")
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGCONT)
    until(lambda: lab.measure("hall/unit/power").is_good, "the process works again")
    assert "P 71" not in heater.writes


@on_every_link
def test_late_response_is_not_the_value_of_another_tag(start: Start, link: str) -> None:
    _, lab, meter = start("Meter", link, timeout="2s", poll="1h")
    meter.is_late = True
    assert not lab.measure("hall/unit/volts").is_good
    for name, expected in (("amps", 3), ("volts", 12)):
        first_good = until(
            lambda name=name: [got for got in [lab.measure(f"hall/unit/{name}")] if got.is_good],
            "it responds again",
        )
        assert first_good[0].value == expected


@pytest.mark.parametrize("link", ["tcp", "own"])
def test_getter_that_raises_or_gets_no_response_spoils_only_its_tag(
    start: Start, link: str
) -> None:
    _, lab, heater = start("Heater", link, timeout="3s")
    pid = good(lab, "hall/unit/pid")
    heater.values["V"] = "OPEN"
    seen(
        lab,
        "hall/unit/sensor",
        lambda reading: reading.quality == "bad:device_error" and "ValueError" in reading.why,
    )
    lab.set("hall/unit/power", 5, wait="verified")
    del heater.values["V"]
    seen(
        lab,
        "hall/unit/sensor",
        lambda reading: reading.quality == "bad:timeout" and "not to this getter" in reading.why,
    )
    lab.set("hall/unit/power", 6, wait="verified")
    assert good(lab, "hall/unit/pid") == pid


def test_guard_covers_overrides_and_steps_and_uses_no_expired_permission(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    done: list[object] = []
    asked: list[object] = []
    permission = SimpleNamespace(refusal="", valid_ns=10**18)

    class Base(Driver):
        @tag
        def power(self) -> float:
            return 0

        @power.write
        def write_power(self, value: float) -> None:
            done.append(value)

        @action(timeout="1s")
        def scan(self) -> Iterator[None]:
            try:
                yield
                done.append("second step")
            finally:
                done.append("cleanup")

    class Scaled(Base):
        def write_power(self, value: float) -> None:
            super().write_power(value + 4)

    monkeypatch.setattr(Link, "_before_send", vars(Link)["_before_send"])
    guard, driver = Guard(lambda ask: asked.append(ask) or permission, "own"), Scaled()
    guard.install(Scaled)
    driver.write_power(0)
    assert (done, len(asked)) == ([4], 1)
    next(steps := driver.scan())
    permission.valid_ns, asked[:] = 0, []
    with pytest.raises(WriteRefused, match="too late"):
        next(steps)
    assert len(asked) == ASKS_MAX
    with guard.skipping_refused():
        driver.write_power(1)
    assert done == [4, "cleanup"]
