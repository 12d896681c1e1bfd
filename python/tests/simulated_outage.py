"""Lets the bench's site report the status that a run has during and after an outage."""

from collections.abc import Callable
from typing import Any

import pytest

from labkeeper._rpc._wire import Message, pb
from labkeeper.driver._authoring._simulation import SimulatedSite, Simulation

VOLTS = "hall/source/volts"
CHECKING = {"suspended": True}
PAUSED = {"suspended": True, "paused": True}
SILENT = {"unconfirmed_output": VOLTS}
REASSERTED = {"reassertion_index": 7}


def is_outage(simulation: Simulation) -> bool:
    return 0.1 < simulation.time < 3


def show_status(
    monkeypatch: pytest.MonkeyPatch, status: dict[str, Any], applies: Callable[[Simulation], bool]
) -> None:
    get_run = SimulatedSite.GetRun

    def with_status(site: SimulatedSite, request: Message) -> Message:
        response = get_run(site, request)
        if applies(site.simulation):
            response.MergeFrom(pb.GetRunResponse(**status))
        return response

    monkeypatch.setattr(SimulatedSite, "GetRun", with_status)
