"""Fills in the record of a program's run. The site creates the record, and ends it with the
journal.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from .._records._row_marks import RowCounts
from .._records._run_documents import store_journal, store_settings
from .._records._runs import parameters_to_wire, record_from_wire, report_run
from .._rpc._core import Plan
from .._rpc._wire import Message, Value
from ..errors import LabError, Rejected
from ._journal import MESSAGE_BYTES_MAX, ProgramLab, retry, truncate


class ProgramRecord:
    """The record of the current run. If the site has none, `id` is 0 and nothing is stored.

    A failure to store something becomes the record's warning. It must not keep a procedure from
    running, or from ending.
    """

    def __init__(self, lab: ProgramLab, stored: Message | None) -> None:
        self._lab = lab
        record = record_from_wire(stored) if stored else None
        self.id = record.id if record else 0
        self.parameters = record.parameters if record else {}
        """The parameters that the user has given, or that an earlier process has reported."""
        self.warning = record.warning if record else ""

    def store_start(self, parameters: Mapping[str, Value]) -> None:
        if not self.id:
            return
        if parameters.keys() - self.parameters.keys():
            self._report(parameters=parameters_to_wire(parameters))
        self.store_settings()

    def store_settings(self) -> None:
        self._store("the settings", store_settings(self._lab.session, self.id))

    def store_end(self, program: str, traceback: str, rows: int, counts: RowCounts) -> None:
        if not self.id:
            return
        self._store("the steps", store_journal(self._lab.session, self.id, program, traceback))
        if rows:
            self._report(rows=rows)

        # An earlier process may have died between this warning and the end of the journal.
        if counts.describe() not in self.warning:
            self.warn(counts.describe())

    def _store(self, what: str, plan: Plan[None]) -> None:
        try:
            self._lab.execute_plan(plan)
        except LabError as error:
            self.warn(f"{what} were not stored: {error}")

    def _report(self, **fields: Any) -> None:
        try:
            retry(lambda: self._lab.execute_plan(report_run(self._lab.session, self.id, **fields)))
        except Rejected as error:
            # The journal reports a lack of permissions.
            if "parameters" in fields:
                self.warn(f"the parameters are only in the steps: {error}")

    def warn(self, text: str) -> None:
        self.warning = truncate(
            f"{self.warning}; {text}" if self.warning else text, MESSAGE_BYTES_MAX
        )
        if self.id:
            self._report(warning=self.warning)

    def warn_once(self, subject: str, text: str = "") -> None:
        """Warns of a subject that may come up at each step. It is the warning's start."""
        if subject not in self.warning:
            self.warn(subject + text)
