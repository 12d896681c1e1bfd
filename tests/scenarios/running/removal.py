"""Adds a program to the site, starts its run, and removes the program during that run."""

from collections.abc import Callable
from pathlib import Path

from harness import until
from plan import HELD_LEVEL, LEVEL, PARKED_LEVEL, PROGRAM, Keys, site_text
from record import Logged, Outcome, Removal, RunRecord
from rigging import good

import labkeeper

from . import python_devices, requests
from .device import Device
from .nodes import Nodes


def holder_keys(run: RunRecord, cleanup_s: float) -> Keys:
    """Returns the table of a program that uses the segment and the source of a run."""
    settings = {"source": run.settings["source"], "held": HELD_LEVEL, "parked": PARKED_LEVEL}
    keys = {key: run.devices[PROGRAM][key] for key in ("segment", "driver", "link", "timeout")}
    keys |= {"class": "Holder", "settings": settings | {"cleanup_s": cleanup_s}}

    python_devices.add_code({"devices": {"": keys}})
    return keys


class Remover:
    """`tables` is the current site, to which each removal returns."""

    def __init__(self, tables: Keys, file: Path, nodes: Nodes, clock: Callable[[], float]) -> None:
        self._tables = tables
        self._file = file
        self._nodes = nodes
        self._clock = clock

    def perform(self, name: str, keys: Keys, source: Device) -> Removal:
        path = f"{keys['segment']}/{name}"
        self._apply(self._tables | {"devices": self._tables["devices"] | {name: keys}})

        # A long outage can have left a hold on the source, which would refuse the run's first step.
        port = self._nodes.entry.http_port
        outcome, error = requests.confirm_hold(port, keys["settings"]["source"])
        assert outcome == Outcome.ACCEPTED, error

        with labkeeper.connect(self._nodes.entry.endpoint, actor=requests.ACTOR, timeout=60) as lab:
            good(lab, f"{path}/state")
            run = lab.start_run(path)
            until(lambda: source.values[LEVEL] == HELD_LEVEL, "the run has set its level")

            asked = self._clock()
            self._apply(self._tables)
            answered = self._clock()
            state = lab.get_run(run).state

        taken = [entry for entry in list(source.log) if entry.kind == Logged.TAKEN]
        levels = tuple(entry.value for entry in taken if asked < entry.time < answered)
        return Removal(asked, answered, state, levels)

    def _apply(self, tables: Keys) -> None:
        self._file.write_text(site_text(tables))
        self._nodes.cli("site", "apply", self._file)
