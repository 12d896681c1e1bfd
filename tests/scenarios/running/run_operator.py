"""The user of a run. After a pause, this user restores the source's level, and resumes."""

import contextlib
import time

from plan import LEVEL, PROGRAM, device_name
from record import Logged, Outcome, Pause, Row, RunRecord

import labkeeper

from . import requests
from .device import Device
from .nodes import STATUS_INTERVAL_S, Nodes
from .receiver import Receiver

# About twice the time of a run with a takeover and two pauses.
RUN_S_MAX = 150
# The user waits this long for the page, because a resume could withdraw it. It covers a takeover.
PAGE_S_MAX = 20


class RunOperator:
    """`origin` is the start of the test's clock. The results go into `record`."""

    def __init__(
        self,
        name: str,
        record: RunRecord,
        source: Device,
        nodes: Nodes,
        receiver: Receiver,
        origin: float,
    ) -> None:
        self._program = device_name(name, PROGRAM)
        self._work = f"program/{self._program}"
        self._record = record
        self._source = source
        self._entry = nodes.entry
        self._receiver = receiver
        self._origin = origin

    def attend(self) -> None:
        """Starts the run, and stays until it has ended or is overdue."""
        path = f"{self._record.devices[PROGRAM]['segment']}/{self._program}"
        deadline = self._clock() + RUN_S_MAX

        with labkeeper.connect(self._entry.endpoint, actor=requests.ACTOR, timeout=60) as lab:
            run = lab.start_run(path)
            while run.ended is None and self._clock() < deadline:
                time.sleep(STATUS_INTERVAL_S)
                if self._is_paused():
                    self._handle_pause(lab, run, deadline)
                run = lab.get_run(run)

            self._record.ended = self._clock()
            self._record.state = run.state
            self._record.message = run.message
            self._record.warning = run.warning
            self._record.rows = self._read_rows(lab, run)

    def _handle_pause(self, lab: labkeeper.Lab, run: labkeeper.RunRecord, deadline: float) -> None:
        seen = self._clock()
        while not self._is_paged() and self._clock() < seen + PAGE_S_MAX:
            time.sleep(STATUS_INTERVAL_S)

        row_count = len(lab.load_run(run))
        attended = self._clock()
        while not self._resume(lab) and self._is_paused() and self._clock() < deadline:
            time.sleep(STATUS_INTERVAL_S)

        self._record.pauses.append(Pause(seen, attended, self._clock(), row_count))

    def _resume(self, lab: labkeeper.Lab) -> bool:
        # The interlock may still refuse the level.
        with contextlib.suppress(labkeeper.LabError):
            self._restore_level(lab)
            return requests.resume(self._entry.http_port, self._work) == Outcome.ACCEPTED
        return False

    def _restore_level(self, lab: labkeeper.Lab) -> None:
        taken = [entry for entry in list(self._source.log) if entry.kind == Logged.TAKEN]
        levels = [entry.value for entry in taken if entry.value]
        if levels and self._source.values[LEVEL] != levels[-1]:
            source = self._record.settings["source"]
            # A long outage can have left a hold on the source, which refuses setpoints.
            requests.confirm_hold(self._entry.http_port, source)
            lab.set(source, levels[-1], wait="verified")

    def _is_paused(self) -> bool:
        return self._work in requests.paused_work(self._entry.http_port)

    def _is_paged(self) -> bool:
        return any(page.tells_of_pause(self._program) for page in list(self._receiver.pages))

    def _read_rows(self, lab: labkeeper.Lab, run: labkeeper.RunRecord) -> list[Row]:
        data = lab.load_run(run)
        if not len(data):
            return []

        columns = [data[name].tolist() for name in ("clock", "target", "level", "field")]
        return [
            Row(clock - self._origin, target, level, field)
            for clock, target, level, field in zip(*columns, strict=True)
        ]

    def _clock(self) -> float:
        return time.monotonic() - self._origin
