"""A run's measurements and rows wait for the check after an outage. The test plays the site."""

from typing import Any

import pytest
from simulated_outage import CHECKING, PAUSED, REASSERTED, SILENT, VOLTS, is_outage, show_status

from labkeeper import Lab
from labkeeper._programs._run_rows import RunRows
from labkeeper.driver.bench import run_program
from labkeeper.program import Program


def run_through(
    monkeypatch: pytest.MonkeyPatch, program: type[Program], status: dict[str, Any]
) -> list[float]:
    """Returns the recorded voltages. During the outage, the source is off and the run has this
    status.
    """
    show_status(monkeypatch, status, is_outage)
    report = run_program(program, tags={VOLTS: lambda now: 0.0 if is_outage(now) else 20.0})
    assert report.state == "done"
    return [row["volts"] for row in report.rows]


@pytest.mark.parametrize("status", [CHECKING, PAUSED, SILENT])
def test_measurement_is_repeated(monkeypatch: pytest.MonkeyPatch, status: dict[str, Any]) -> None:
    class Curve(Program):
        def run(self, lab: Lab) -> None:
            self.sleep(0.5)
            self.record(volts=float(lab.measure(VOLTS)))

    assert run_through(monkeypatch, Curve, status) == [20]


@pytest.mark.parametrize(("status", "rows"), [(CHECKING, [1, 2]), (PAUSED, [2])])
def test_only_a_pause_drops_the_waiting_row(
    monkeypatch: pytest.MonkeyPatch, status: dict[str, Any], rows: list[float]
) -> None:
    class Curve(Program):
        def run(self, lab: Lab) -> None:
            self.sleep(0.5)
            self.record(volts=1.0)
            self.record(volts=2.0)

    assert run_through(monkeypatch, Curve, status) == rows


def test_cleanup_measures_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    class Curve(Program):
        def run(self, lab: Lab) -> None:
            try:
                self.sleep(0.5)
            finally:
                self.record(volts=lab.measure(VOLTS))

    assert run_through(monkeypatch, Curve, PAUSED) == [0]


@pytest.mark.parametrize(
    ("status", "timeout", "lasts_s", "state"),
    [
        (SILENT, None, 50, "done"),
        (SILENT, None, 70, "failed"),
        (SILENT, 5, 10, "failed"),
        (CHECKING, 5, 70, "done"),
        (PAUSED, 5, 70, "done"),
    ],
)
def test_only_the_wait_for_a_silent_output_is_limited(
    monkeypatch: pytest.MonkeyPatch,
    status: dict[str, Any],
    timeout: float | None,
    lasts_s: float,
    state: str,
) -> None:
    class Curve(Program):
        def run(self, lab: Lab) -> None:
            lab.measure(VOLTS, timeout=timeout)

    show_status(monkeypatch, status, lambda now: now.time < lasts_s)
    assert run_program(Curve, tags={VOLTS: 20.0}).state == state


def test_reassertion_repeats_one_measurement(monkeypatch: pytest.MonkeyPatch) -> None:
    class Curve(Program):
        def run(self, lab: Lab) -> None:
            self.sleep(0.5)
            self.record(volts=lab.measure(VOLTS))
            self.record(volts=lab.measure(VOLTS))

    values = iter([13.0, 20.0, 21.0])
    monkeypatch.setattr(Lab, "measure", lambda *_, **__: next(values))
    assert run_through(monkeypatch, Curve, REASSERTED) == [20, 21]


@pytest.mark.parametrize(("status", "count"), [(CHECKING, 0), (PAUSED, 1), (REASSERTED, 1)])
def test_doubtful_row_that_has_not_waited_gets_a_warning(
    monkeypatch: pytest.MonkeyPatch, status: dict[str, Any], count: int
) -> None:
    class Curve(Program):
        def run(self, lab: Lab) -> None:
            self.sleep(0.5)
            volts = lab.read(VOLTS)
            self.sleep(1)
            self.record(volts=volts)

    causes: list[str] = []
    monkeypatch.setattr(RunRows, "_warn_before_row", lambda _, cause: causes.append(cause))
    run_through(monkeypatch, Curve, status)
    assert len(causes) == count
