"""Actions with arguments, results and steps, and `@on`: without a site, and in the test bench."""

import enum
import json
import random
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

import numpy as np
import pytest
from harness import until

from labkeeper._formats._json import JSON_BYTES_MAX, encode
from labkeeper.driver import DeviceError, Driver, action, on
from labkeeper.driver._code import Code
from labkeeper.driver._declarations._arguments import Parameters
from labkeeper.driver._execution._events import BACKLOG_MAX, Events
from labkeeper.driver._site_file import tags, update_site, value_actions, without_level_5_keys
from labkeeper.driver.bench import Bench, Crashed

ACTORS = Code(Path(__file__).parent / "actors")


class Gain(enum.IntEnum):
    LOW = 1
    HIGH = 2


@dataclass
class Point:
    x: float
    gain: Gain = Gain.LOW


def method(
    self,
    n: int = 0,
    points: list[Point] | None = None,
    pair: tuple[str, bool] = ("", False),
    kind: Literal["a"] = "a",
):
    pass


def test_dataclasses_and_numpy_values_become_json():
    value = {
        "point": Point(np.float32(0.5), Gain.HIGH),
        "flags": (np.bool_(True), None),
        "trace": np.arange(3),
    }
    assert json.loads(encode(value, "it")) == {
        "point": {"x": 0.5, "gain": 2},
        "flags": [True, None],
        "trace": [0, 1, 2],
    }
    assert len(encode("x" * (JSON_BYTES_MAX - 2), "it")) == JSON_BYTES_MAX
    cycle = []
    cycle.append(cycle)
    for bad, message in [
        ("x" * JSON_BYTES_MAX, "4096 bytes"),
        (np.zeros(10**6), "array tag"),
        (np.nan, "nan"),
        (cycle, "nested"),
    ]:
        with pytest.raises(ValueError, match=message):
            encode(bad, "it")
    with pytest.raises(TypeError, match="must not contain a set"):
        encode({1}, "it")


def test_arguments_are_converted_to_their_annotations():
    bound = Parameters(method).bind(
        {"n": 2.0, "points": [{"x": 1, "gain": "HIGH"}], "pair": ["b", True]}
    )
    assert repr(bound.args) == repr((2, [Point(1.0, Gain.HIGH)], ("b", True), "a"))


def test_random_json_is_either_converted_or_refused_with_the_parameter_name():
    rng, parameters = random.Random(40), Parameters(method)

    def value(depth):
        if depth and rng.random() < 0.5:
            items = [value(depth - 1) for _ in range(rng.randrange(3))]
            return rng.choice([items, dict(zip(("x", "gain"), items, strict=False))])
        return rng.choice([None, True, 1, 1.5, 10**400, "a", "HIGH"])

    refusals = []
    for _ in range(2_000):
        name = rng.choice(parameters.names)
        try:
            parameters.bind({name: value(3)})
        except ValueError as error:
            refusals.append(str(error).startswith(f"{name} must be"))
    assert all(refusals)
    assert 0 < len(refusals) < 2_000


def test_unsupported_methods_are_rejected_when_the_class_is_defined():
    def steps(self):
        yield

    def raw(self, data: bytes, count: Any): ...

    for define, message in [
        (lambda: action(steps), "time limit"),
        (lambda: action(raw), "annotate data"),
        (lambda: on("level"), "full path"),
    ]:
        with pytest.raises(TypeError, match=message):
            define()


def test_site_file_lists_parameters_and_keeps_a_timeout_that_the_user_added():
    def actions(text):
        text, _ = update_site(text, "stage", {}, tags(ACTORS.load("Stage")))
        text = without_level_5_keys(text)
        return text, {
            name: keys.get("action")
            for name, keys in tomllib.loads(text)["devices"]["stage"]["tags"].items()
        }

    text, found = actions("")
    assert found["acquire"] == {"parameters": ["exposure", "averages", "mode"]}
    assert found["scan"] == {"timeout": "2min", "parameters": ["points"], "needs_value": True}
    assert (
        actions(
            text.replace(
                '{ parameters = ["position"]', '{ timeout = "9s", parameters = ["position"]'
            )
        )[1]["move"]["timeout"]
        == "9s"
    )


def test_existing_action_with_one_value_does_not_gain_a_key_of_level_3():
    def action_after(name, **options):
        cls, old = ACTORS.load("Stage"), f"[devices.stage.tags.{name}]\naction = true\n"
        text, _ = update_site(
            old, "stage", {}, tags(cls), value_actions=value_actions(cls), **options
        )
        site = tomllib.loads(without_level_5_keys(text))
        return site["devices"]["stage"]["tags"][name]["action"]

    assert action_after("move") is True
    assert action_after("move", overwrite=True) == {"parameters": ["position"], "needs_value": True}
    assert action_after("scan") == {
        "timeout": "2min",
        "parameters": ["points"],
        "needs_value": True,
    }
    assert action_after("text") == {"parameters": ["length", "parse"]}


class Pump(Driver):
    @action
    def dose(self, volume: float) -> None: ...

    @action
    def rinse(self, times: int = 3) -> None: ...

    @action
    def step(self, count: int = 1) -> None: ...

    @action
    def prime(self, is_fast: bool) -> None: ...

    @action(action={"safe": True})
    def vent(self, valve: int) -> None: ...


@pytest.mark.parametrize(
    ("site", "expected"),
    [
        ("", {"dose", "rinse"}),
        ('dose.action = { parameters = ["volume"] }', {"dose", "rinse"}),
        ('dose.action = { parameters = ["volume"], safe = true }', {"rinse"}),
        ('flow.stop = "dose"', {"rinse"}),
    ],
)
def test_action_needs_a_value_unless_1_is_meant_without_one(site, expected):
    text, _ = update_site(
        f"[devices.pump.tags]\n{site}\n", "pump", {}, tags(Pump), value_actions=value_actions(Pump)
    )

    tables = tomllib.loads(text)["devices"]["pump"]["tags"]
    needing = {name for name, keys in tables.items() if "needs_value" in keys.get("action", {})}
    assert needing == expected


def test_bench_runs_actions_with_arguments_results_and_steps():
    with Bench(ACTORS.folder, "Stage", timeout=20) as bench:
        pid = bench.read("pid")
        for arguments, message in [
            ({}, "the argument exposure is missing"),
            (
                {"exposure": 1, "avg": 2},
                "no parameter avg; the parameters are: exposure, averages, mode",
            ),
            ({"exposure": "long"}, "exposure must be float, not 'long'"),
            ({"exposure": 1, "averages": 1.5}, "averages must be int"),
            ({"exposure": -1}, "must not be negative"),
        ]:
            with pytest.raises(DeviceError, match=message):
                bench.run("acquire", arguments=arguments)
        assert (bench.read("received"), bench.read("pid")) == (0, pid)
        assert bench.run("acquire", arguments={"exposure": 2, "averages": np.int64(3)}) == {
            "low": 6,
            "high": None,
        }
        assert (bench.run("move", 2), bench.run("move", arguments={"position": 3})) == (2, 3)
        assert bench.run("scan", 1) == {"points": 1}

        steps = bench.steps("scan", 100)
        assert (next(steps), bench.read("received"), next(steps)) == ("point 0", 6, "point 1")
        steps.close()
        assert bench.read("received") == 8
        assert bench.twin.received == [
            "ACQUIRE 2.0 3 light",
            "MOVE 2",
            "MOVE 3",
            "POINT",
            "HALT",
            "POINT",
            "POINT",
            "HALT",
        ]

        with pytest.raises(
            OSError, match="text ran to its end, but its result must fit into 4096 bytes"
        ):
            bench.run("text", arguments={"length": 5_000})
        with pytest.raises(Crashed, match="garbled"):
            bench.run("text", arguments={"length": 1, "parse": True})


def test_value_error_of_an_action_without_a_link_does_not_claim_that_nothing_was_done():
    with Bench(ACTORS.folder, "Source", link="own", timeout=20) as bench:
        with pytest.raises(OSError, match="garbled"):
            bench.run("dispense")
        assert bench.read("level") == 1
        with pytest.raises(DeviceError, match="is not in"):
            bench.write("level", 3.0)


def test_action_that_a_lost_connection_interrupts_cleans_up_and_does_not_resume():
    with Bench(ACTORS.folder, "Stage", timeout=20) as bench:
        steps = bench.steps("scan", 100)
        next(steps)
        until(lambda: bench.twin.received, "the first point has arrived")
        bench.cut()
        with pytest.raises(ConnectionError):
            bench.read("received")
        assert bench.read("received") == 2
        with pytest.raises(OSError, match="opened again"):
            next(steps)
        assert bench.twin.received == ["POINT", "HALT"]


def test_bench_delivers_changes():
    with Bench(ACTORS.folder, "Follower", timeout=20) as bench:
        for value in (1.5, None, 2):
            bench.deliver("hall/source/level", value)
        until(
            lambda: bench.twin.received == ["FOLLOW 1.5", "FOLLOW 2"],
            "the good readings are followed",
        )
        assert bench.read("subscription_failed") is False
        with pytest.raises(Exception, match="does not subscribe to hall/source/other"):
            bench.deliver("hall/source/other", 1)


def test_full_backlog_drops_the_oldest_changes_and_reports_that():
    seen = []

    class Slow(Driver):
        @on("hall/*/level")
        def note(self, reading):
            seen.append(reading.value)
            if reading.value == 2:
                raise DeviceError("not two")

    events = Events(Slow(), lambda: None)
    for value in range(BACKLOG_MAX + 2):
        events.simulate("hall/source/level", value)
    with pytest.raises(DeviceError):
        events.handle_next()
    assert events.problem().startswith("note: not two; 2 changes were dropped")
    while events.is_waiting():
        events.handle_next()
    assert seen == list(range(2, BACKLOG_MAX + 2))
    assert events.problem().startswith("2 changes were dropped")
