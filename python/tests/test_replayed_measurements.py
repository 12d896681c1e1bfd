"""A replay of a `Program` does not measure tags that are never polled, on the simulated site."""

import dataclasses
from typing import Any

import numpy as np
import pytest
from program_trials import resumed, stop, values
from sample_programs import program

from labkeeper._inference import _replayed_measurements
from labkeeper._rpc._wire import to_value
from labkeeper.driver._authoring._simulation import SimulatedSite
from labkeeper.program import Failed, Kept

OUTPUT, CURRENT = "bench/smu/output", "bench/smu/current"


@pytest.fixture
def measured(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """Has the number of writes before each measurement. The measured value is its number."""
    writes: list[Any] = []
    reading = SimulatedSite._reading

    def on_request(site: SimulatedSite, tag: str) -> dict[str, Any]:
        found = reading(site, tag)
        if tag == CURRENT:
            found["on_request"] = True
            found["sample"]["value"] = to_value(len(writes))
        return found

    def measure(site: SimulatedSite, request: Any) -> Any:
        writes.append(len(site.simulation.writes))
        return measure_tags(site, request)

    measure_tags = SimulatedSite.MeasureTags
    monkeypatch.setattr(SimulatedSite, "_reading", on_request)
    monkeypatch.setattr(SimulatedSite, "MeasureTags", measure)
    return writes


@pytest.mark.parametrize("ending", ["done", "stopped", "failed"])
def test_cleanup_does_not_measure_again_after_its_output_is_off(
    measured: list[Any], ending: str
) -> None:
    def run(self: Any, lab: Any) -> None:
        try:
            self.once("on", lab.set, OUTPUT, True)
            self.sleep("1h")
            if ending == "failed":
                raise Failed("the sample is broken")
        finally:
            last = float(lab.measure(CURRENT))
            self.once("off", lab.set, OUTPUT, False)
            self.sleep("1min")
            self.record(last=last)

    stop_after = {"stop_after": 600} if ending == "stopped" else {}
    report = resumed(program(run), "middle of*1min", **stop_after)

    assert (report.state, values(report)) == (ending, [True, False])
    assert (measured, report.rows) == ([1], [{"last": 1}])


def test_cleanup_that_a_takeover_begins_measures(measured: list[Any]) -> None:
    def run(self: Any, lab: Any) -> None:
        try:
            lab.measure(CURRENT)
            self.sleep("1h")
        finally:
            self.record(last=lab.measure(CURRENT))
            self.once("off", lab.set, OUTPUT, False)

    report = resumed(program(run), "middle of", during_downtime=stop)
    assert (report.state, report.rows) == ("stopped", [{"last": 2}])


def average(count: int, *, sleeps: bool) -> Any:
    def run(self: Any, lab: Any) -> None:
        currents = []
        for _ in range(count):
            currents.append(float(lab.measure(CURRENT)))
            if sleeps:
                self.sleep(10)
        self.once("off", lab.set, OUTPUT, False)
        self.record(mean=sum(currents) / count)

    return program(run)


@pytest.mark.parametrize("sleeps", [False, True])
@pytest.mark.parametrize("count", [17, 1500])
def test_replay_gets_every_value_of_an_average(
    measured: list[Any], count: int, sleeps: bool
) -> None:
    report = resumed(average(count, sleeps=sleeps), "after*off")
    assert (len(measured), report.rows) == (count, [{"mean": (count + 1) / 2}])


def test_code_after_a_polling_loop_gets_its_own_value(measured: list[Any]) -> None:
    def run(self: Any, lab: Any) -> None:
        # The replay leaves this loop at once.
        while len(measured) < 5:
            lab.measure(CURRENT)
        last = float(lab.measure(CURRENT))
        self.once("off", lab.set, OUTPUT, False)
        self.record(last=last)

    assert resumed(program(run), "after*off").rows == [{"last": 6}]


def test_values_between_commands_outside_once_are_kept(measured: list[Any]) -> None:
    def run(self: Any, lab: Any) -> None:
        before = float(lab.measure(CURRENT))
        lab.set(OUTPUT, True)
        after = float(lab.measure(CURRENT))
        self.sleep("1h")
        self.record(before=before, after=after)

    assert resumed(program(run), "middle of").rows == [{"before": 1, "after": 2}]


@pytest.fixture(params=["no room", "array"])
def lacking(request: Any, measured: list[Any], monkeypatch: pytest.MonkeyPatch) -> int:
    """Has a number of measurements whose values the journal does not keep."""
    if request.param == "no room":
        monkeypatch.setattr(_replayed_measurements, "OVERFLOW_STEPS_MAX", 0)
        return 1000

    encode = _replayed_measurements._encode
    monkeypatch.setattr(
        _replayed_measurements,
        "_encode",
        lambda reading: encode(dataclasses.replace(reading, value=np.ones(3))),
    )
    return 2


@pytest.mark.parametrize("use", ["row", "command", "kept tag"])
def test_replay_that_uses_a_missing_value_cleans_up_and_fails(lacking: int, use: str) -> None:
    def run(self: Any, lab: Any) -> None:
        # NaN would give the index 0, which looks right.
        peak = int(np.argmax([np.max(lab.measure(CURRENT).value) for _ in range(lacking)]))
        try:
            self.once("on", lab.set, OUTPUT, True)
            if use == "row":
                self.record(peak=peak)
            elif use == "command":
                self.once("peak", lab.set, "bench/smu/voltage", peak)
            else:
                self.peak = peak
        finally:
            self.once("off", lab.set, OUTPUT, False)
            self.record(peak_in_cleanup=peak)

    cls = type("Peak", (program(run),), {"peak": Kept(-1)})
    report = resumed(cls, "after*on")

    assert (report.state, values(report), report.rows) == ("failed", [True, False], [])
    assert f"a measurement of {CURRENT} that its journal does not have" in report.message


def test_missing_value_of_a_stored_row_does_not_fail_the_replay(
    measured: list[Any], lacking: int
) -> None:
    def run(self: Any, lab: Any) -> None:
        for _ in range(lacking):
            self.record(current=lab.measure(CURRENT))
        self.once("off", lab.set, OUTPUT, False)
        self.record(current=lab.measure(CURRENT))

    report = resumed(program(run), "after*off")
    assert (report.state, len(measured)) == ("done", lacking + 1)
    assert [row["current"] for row in report.rows] == list(range(1, lacking + 2))
