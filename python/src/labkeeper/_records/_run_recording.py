"""A run that a client executes itself, such as a sweep in a notebook. A thread or a task sends its
rows, and reports that it is alive.
"""

from __future__ import annotations

import atexit
import os
import threading
import time
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Self

from .._rpc._core import Plan
from .._rpc._session import Session
from ..errors import Cancelled, InDoubt, LabError, Rejected, Unreachable
from . import _run_data, _run_documents, _runs
from ._row_buffer import RowBuffer, to_cells
from ._row_marks import OnBadReading, check_on_bad_reading
from ._run_table import RunData

if TYPE_CHECKING:
    import asyncio

# The pause between two rounds of the sender. Each request becomes a file on two nodes, and a killed
# client loses the rows of this time.
SEND_EVERY_S = 0.1
# `record` waits while this many batches of about 2 MiB are not acknowledged.
BATCHES_MAX = 16
_MESSAGE_CHARACTERS_MAX = 500


class RecordingState:
    """The state and the plans of both clients. The caller lets only one plan run at a time."""

    id = 0
    """The run's id."""

    def __init__(
        self,
        session: Session,
        label: str,
        parameters: Mapping[str, Any] | None,
        segment: str,
        code: str,
        on_bad_reading: OnBadReading = "raise",
    ) -> None:
        check_on_bad_reading(on_bad_reading)
        self._on_bad_reading = on_bad_reading
        self._session = session
        self._start = (label, parameters or {}, segment, code)
        self._buffer = RowBuffer()
        self._buffer_lock = threading.Lock()
        self._reported_at = time.monotonic()
        self._refusal: LabError | None = None
        self._ending: tuple[str, str] | None = None
        self._is_closed = False

    @property
    def rows(self) -> int:
        """The number of recorded rows."""
        return self._buffer.row_count

    @property
    def acknowledged(self) -> int:
        """The number of rows that the site has acknowledged."""
        return self._buffer.acknowledged

    @property
    def empty_cells(self) -> int:
        """The number of cells that are empty because of a bad reading."""
        return self._buffer.counts.empty_cells

    @property
    def unsettled_rows(self) -> int:
        """The number of rows that were measured while a setpoint was moving or had failed."""
        return self._buffer.counts.unsettled_rows

    @property
    def unacknowledged(self) -> RunData:
        """The other rows. After a failure, they can be saved from here."""
        with self._buffer_lock:
            self._buffer.close_batch()
            return RunData(
                [
                    (batch.end_row - batch.first_row, batch.columns)
                    for batch in self._buffer.batches
                ],
                self.acknowledged,
            )

    def __repr__(self) -> str:
        return f"<Recording of run {self.id}: {self.acknowledged} of {self.rows} rows acknowledged>"

    def _open(self) -> Plan[None]:
        # A measurement from before the run must not mark its first row.
        self._session.setpoints.clear_marks()

        label, parameters, segment, code = self._start
        record = yield from _run_documents.open_run(
            self._session, label, parameters, segment=segment, code=code
        )
        self.id = record.id
        self._session.open_runs += 1

    def _add(self, row: Mapping[str, Any] | None, values: dict[str, Any]) -> bool:
        """Returns whether the caller must wait for the site."""
        if self._ending or not self.id:
            raise RuntimeError("this run is not in progress; start one with lab.record_run()")

        cells = to_cells(
            {**row, **values} if row else values,
            self._session.nodes.clock.now(),
            on_bad_reading=self._on_bad_reading,
            unsettled=self._session.setpoints.take_unsettled(),
        )
        with self._buffer_lock:
            self._buffer.add(cells)

        if self._refusal:
            raise self._refusal
        return len(self._buffer.batches) >= BATCHES_MAX

    def _flush(self) -> Plan[None]:
        with self._buffer_lock:
            self._buffer.close_batch()
            batches = list(self._buffer.batches)

        try:
            for batch in batches:
                yield from _run_data.append_rows(self._session, self.id, 1, batch)
                with self._buffer_lock:
                    self._buffer.acknowledge()
        except LabError as error:
            failure = error
            if isinstance(error, Rejected):
                record = yield from _runs.get_run(self._session, self.id)
                failure = self._why_ended(record) or error
                self._refusal = failure

            failure.add_note(
                f"The rows from {self.acknowledged} on are not acknowledged. They are in "
                "run.unacknowledged."
            )
            raise failure from None

    def _why_ended(self, record: _runs.RunRecord) -> LabError | None:
        ending = f"run {self.id} has ended as {record.state}" + (
            f": {record.message}" if record.message else ""
        )
        return (
            None
            if record.state == "running"
            else Cancelled(ending, remedy="Start a new run to record further rows.")
        )

    def _send_round(self) -> Plan[None]:
        """The rows stay in the buffer while the site is unreachable. A refusal is raised by the
        user's next call.
        """
        try:
            if time.monotonic() - self._reported_at >= _runs.REPORT_EVERY_S:
                record = yield from self._report()
                self._refusal = self._why_ended(record)
                self._reported_at = time.monotonic()
            if not self._refusal:
                yield from self._flush()
        except (InDoubt, Unreachable):
            pass
        except LabError as error:
            self._refusal = error

    def _note_ending(self, error: BaseException | None) -> None:
        if error is None:
            self._ending = self._ending or ("done", "")
        elif isinstance(error, Exception):
            self._ending = "failed", f"{type(error).__name__}: {error}"[:_MESSAGE_CHARACTERS_MAX]
        else:
            self._ending = "stopped", ""

    def _end(self) -> Plan[None]:
        """A run with unacknowledged rows is left open, so that `close` can be called again."""
        state, message = self._ending or ("done", "")
        yield from self._flush()
        yield from self._report(end=state, message=self._buffer.counts.added_to(message))

        if not self._is_closed:
            self._is_closed = True
            self._session.open_runs -= 1

    def _report(self, **fields: Any) -> Plan[_runs.RunRecord]:
        warning = self._buffer.counts.describe()
        return _runs.report_run(
            self._session, self.id, rows=self.acknowledged, warning=warning, **fields
        )


class Recording(RecordingState):
    """The run that `Lab.record_run` has started.

    A `with` block ends it as "done", as "failed" on an exception, or as "stopped" on Ctrl-C.
    """

    def _begin(self) -> Self:
        self._via = self._session.via
        self._sending = threading.Lock()
        self._closed = threading.Event()
        self._via.execute(self._open())
        threading.Thread(target=self._send_loop, name=f"rows of run {self.id}", daemon=True).start()
        self._process = os.getpid()
        atexit.register(self._close_at_exit)
        return self

    def record(self, row: Mapping[str, Any] | None = None, /, **values: Any) -> None:
        """Adds a row, which is sent in the background. Raises `Cancelled` if someone has stopped
        the run.

        Args:
            row: Values by the names of their columns, such as the result of `lab.measure` for
                several tags.
            **values: Further values: readings, numbers, texts, arrays, or pairs of a value and its
                unit.

        Examples:
            >>> with lab.record_run("sweep") as run:
            ...     run.record(bias=(0.5, "V"), voltage=lab.measure("furnace/psu-1/voltage"))
        """
        if self._add(row, values):
            self.flush()

    def flush(self) -> None:
        """Waits until all rows so far are acknowledged.

        Examples:
            >>> with lab.record_run("sweep") as run:
            ...     run.record(bias=0.5)
            ...     run.flush()
            ...     print(run.acknowledged)
            1
        """
        with self._sending:
            self._via.execute(self._flush())

    def close(self) -> None:
        """Waits until all rows are acknowledged, and ends the run. If that fails, it can be called
        again.

        Examples:
            >>> run = lab.record_run("sweep")
            >>> run.record(bias=0.5)
            >>> run.close()
        """
        self._note_ending(None)
        self._closed.set()
        atexit.unregister(self._close_at_exit)
        with self._sending:
            self._via.execute(self._end())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        if error is None or error is not self._refusal or not isinstance(error, Cancelled):
            self._note_ending(error)
            self.close()

    def _close_at_exit(self) -> None:
        """Sends the last rows of a script that ends, or crashes, outside a `with` block."""
        if self._process == os.getpid() and not self._refusal:
            self._ending = "failed", "the script has ended without closing the run"
            self.close()

    def _send_loop(self) -> None:
        while not self._closed.wait(SEND_EVERY_S) and not self._refusal:
            with self._sending:
                self._via.execute(self._send_round())


class AsyncRecording(RecordingState):
    """The run of `aio.Lab.record_run`, for an `async with` block. It ends like
    `labkeeper.Recording`.
    """

    _sender: asyncio.Task[None]

    async def record(self, row: Mapping[str, Any] | None = None, /, **values: Any) -> None:
        """Adds a row, which is sent in the background. It has the parameters of
        `labkeeper.Recording.record`.

        Examples:
            >>> async with lab.record_run("sweep") as run:
            ...     await run.record(
            ...         bias=(0.5, "V"), voltage=await lab.measure("furnace/psu-1/voltage")
            ...     )
        """
        if self._add(row, values):
            await self.flush()

    async def flush(self) -> None:
        """Waits until all rows so far are acknowledged.

        Examples:
            >>> async with lab.record_run("sweep") as run:
            ...     await run.record(bias=0.5)
            ...     await run.flush()
        """
        async with self._sending:
            await self._via.execute(self._flush())

    async def close(self) -> None:
        """Waits until all rows are acknowledged, and ends the run. If that fails, it can be called
        again.

        Examples:
            >>> async with lab.record_run("sweep") as run:
            ...     await run.close()
        """
        self._note_ending(None)
        self._sender.cancel()
        async with self._sending:
            await self._via.execute(self._end())

    async def __aenter__(self) -> Self:
        import asyncio  # The blocking client does not need it, and it is slow to import.

        async def send_loop() -> None:
            while not self._refusal:
                await asyncio.sleep(SEND_EVERY_S)
                async with self._sending:
                    await self._via.execute(self._send_round())

        self._via = self._session.via
        self._sending = asyncio.Lock()
        await self._via.execute(self._open())
        self._sender = asyncio.create_task(send_loop(), name=f"rows of run {self.id}")
        return self

    async def __aexit__(self, _: object, error: BaseException | None, __: object) -> None:
        if error is None or error is not self._refusal or not isinstance(error, Cancelled):
            self._note_ending(error)
            await self.close()
