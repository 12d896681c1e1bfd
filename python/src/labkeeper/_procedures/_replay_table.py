"""Stores the values that a replay needs and that are too large for the journal, such as arrays.

Each value is one row of the run's replay table. It is acknowledged before the step that refers to
it is journaled. The site deletes the table when the run ends.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable
from functools import partial

from .._records._row_buffer import RowBatch, RowBuffer
from .._records._run_data import append_rows, read_rows
from .._rpc._core import Plan
from .._rpc._session import Session
from .._rpc._wire import Message
from ..errors import Unreachable

# It fits the largest array of a tag, and a row.
VALUE_BYTES_MAX = 32 << 20
# The row of a value, and its CRC-32.
Reference = list[int]


class ReplayTable:
    def __init__(
        self,
        session: Session,
        run: int,
        attempt: int,
        execute: Callable[[Callable[[], Plan[Message]]], Message],
    ) -> None:
        """`attempt` is the number of this process. `execute` runs a plan until it succeeds."""
        self._session = session
        self._run = run
        self._attempt = attempt
        self._execute = execute
        self._buffer: RowBuffer | None = None
        self._page: dict[int, bytes] = {}
        """The values of the last read, by row. A replay needs them in order."""

    def add(self, data: bytes) -> Reference:
        """Returns the reference to a new value. `flush` stores it."""
        if self._buffer is None:
            self._buffer = RowBuffer(self._read(limit=0).row_count if self._attempt > 1 else 0)

        row = self._buffer.row_count
        self._buffer.add({"value": (("u8", ()), None, len(data), data)})
        return [row, zlib.crc32(data)]

    def flush(self) -> None:
        if self._buffer is None:
            return

        self._buffer.close_batch()
        while self._buffer.batches:
            self._execute(partial(self._append, self._buffer.batches[0]))
            self._buffer.acknowledge()

    def load(self, reference: Reference) -> bytes:
        row, checksum = reference
        if row not in self._page:
            self._page = _split(self._read(first_row=row), row)

        data = self._page.get(row)
        if data is None or zlib.crc32(data) != checksum:
            raise Unreachable(
                "no node that responds has an array that the run measured before its restart",
                remedy="Start the other nodes, and start a new run.",
            )
        return data

    def _append(self, batch: RowBatch) -> Plan[Message]:
        return append_rows(self._session, self._run, self._attempt, batch, replay_table=True)

    def _read(self, **fields: int) -> Message:
        return self._execute(
            lambda: read_rows(self._session, self._run, replay_table=True, **fields)
        )


def _split(page: Message, first_row: int) -> dict[int, bytes]:
    values = {}
    offset = 0
    for column in page.columns:
        data = column.data
        for row, length in enumerate(column.lengths, first_row):
            values[row] = data[offset : offset + length]
            offset += length
    return values
