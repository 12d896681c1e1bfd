"""A run's measurements and rows wait for the check after an outage. The test plays the site."""

from typing import Any

import pytest

from labkeeper import Lab
from labkeeper._wire import Message, pb
from labkeeper.driver._simulation import SimulatedSite, Simulation
from labkeeper.driver.bench import run_program
from labkeeper.program import Program

VOLTS = "hall/source/volts"
CHECKING = {"suspended": True}
PAUSED = {"suspended": True, "paused": True}
SILENT = {"unconfirmed_output": VOLTS}


def is_outage(simulation: Simulation) -> bool:
    return 0.1 < simulation.time < 3


def run_through(
    monkeypatch: pytest.MonkeyPatch, program: type[Program], status: dict[str, Any]
) -> list[float]:
    """Returns the recorded voltages. During the outage, the source is off and the run has this
    status.
    """
    get_run = SimulatedSite.GetRun

    def with_status(site: SimulatedSite, request: Message) -> Message:
        response = get_run(site, request)
        if is_outage(site.simulation):
            response.MergeFrom(pb.GetRunResponse(**status))
        return response

    monkeypatch.setattr(SimulatedSite, "GetRun", with_status)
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
