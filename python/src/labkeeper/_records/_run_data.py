"""Plans that store and read the rows of runs (`RunDataService`)."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from .._plans._history import _collect
from .._rpc._core import Emit, Plan, Sleep, read_stream
from .._rpc._session import Session
from .._rpc._wire import Message
from . import _runs
from ._row_buffer import RowBatch
from ._row_marks import RowCounts, is_mark
from ._run_documents import _BYTES_PER_S, _WAIT_S
from ._run_table import RunData, to_plain_values

if TYPE_CHECKING:
    from pathlib import Path


# How often a follower asks for new rows. A plot looks live at this rate.
_FOLLOW_EVERY_S = 0.25
_DOWNLOAD = "RunDataService/DownloadRun"


def append_rows(
    session: Session, run: int, attempt: int, batch: RowBatch, *, replay_table: bool = False
) -> Plan[Message]:
    fields = {
        "run": run,
        "attempt": attempt,
        "first_row": batch.first_row,
        "columns": batch.columns,
        "position": batch.position,
        "replay_table": replay_table,
    }
    return session.nodes.call(
        "RunDataService/AppendRunRows",
        fields,
        session.until(),
        waits=_WAIT_S + batch.size / _BYTES_PER_S,
        is_write=True,
    )


def read_rows(session: Session, run: int, **fields: Any) -> Plan[Message]:
    return session.nodes.call(
        "RunDataService/ReadRunRows", {"run": run, **fields}, session.until(), waits=_WAIT_S
    )


def count_stored_rows(session: Session, run: int, columns: Iterable[Message]) -> Plan[RowCounts]:
    """Counts the marks of a run that has these `RunColumn` messages. Most runs have none, and need
    no request.
    """
    counts = RowCounts()
    for name in [column.name for column in columns if is_mark(column.name, column.element)]:
        values = yield from read_column(session, run, name)
        counts = counts.plus(name, values)
    return counts


def read_column(session: Session, run: int, name: str) -> Plan[list[Any]]:
    """Returns the stored values of one column, without NumPy."""
    values = []
    done = 0
    while True:
        page = yield from read_rows(session, run, first_row=done, column=name)
        for column in page.columns:
            if column.name == name:
                values += to_plain_values(column)

        done += page.page_rows
        if done >= page.row_count or not page.page_rows:
            return values


def load_run(
    session: Session,
    run: _runs.RunRecord | int,
    *,
    arrays: bool = True,
    progress: Callable[[int, int], object] | None = None,
) -> Plan[RunData]:
    """Returns the rows that a run has so far. If some of them are on no node that responds, it
    raises `Unreachable`.

    Args:
        run: The run's id or record.
        arrays: Whether the array columns are loaded too.
        progress: Is called after each page, with the rows so far and their total.

    Examples:
        >>> with lab.record_run("sample A7") as run:
        ...     run.record(bias=(0.5, "V"), trace=[1, 2, 3])
        >>> data = lab.load_run(run.id)
        >>> data["trace"], data.units
        (array([[1., 2., 3.]]), {'bias': 'V'})
    """
    stored = yield from _runs.read_record(session, run)
    record = _runs.record_from_wire(stored)

    pages = []
    done = 0
    total: int | None = None
    while total is None or done < total:
        limit = None if total is None else min(total - done, 2**31)
        page = yield from read_rows(
            session, record.id, first_row=done, limit=limit, without_arrays=not arrays
        )
        pages.append(
            (page.page_rows, [column for column in page.columns if arrays or not column.array])
        )
        done += page.page_rows

        # A takeover may drop rows that were not acknowledged.
        total = page.row_count if total is None else min(total, page.row_count)
        if progress:
            progress(done, total)

    data = RunData(pages, run=record)
    if record.ended:
        data.run = replace(record, empty_cells=data.empty_cells, unsettled_rows=data.unsettled_rows)
    return data


def follow_run(
    session: Session, run: _runs.RunRecord | int, *, first_row: int = 0, arrays: bool = True
) -> Plan[None]:
    """Yields each row of a run once, in `RunData` objects, as it is recorded. It waits for a queued
    run, and ends when the run has ended.

    Args:
        run: The run's id or record.
        first_row: The number of the first row.
        arrays: Whether the array columns are included.

    Examples:
        >>> with lab.record_run("sample A7") as run:
        ...     run.record(bias=0.5)
        >>> for rows in lab.follow_run(run.id):
        ...     print(rows.first_row, rows["bias"])
        0 [0.5]
    """
    pause_cause = ""
    while True:
        yield from session.nodes.switch_if_partitioned(session.nodes.order[0])
        page = yield from read_rows(
            session, _runs.run_id_of(run), first_row=first_row, without_arrays=not arrays
        )
        if page.page_rows:
            yield Emit(
                RunData(
                    [
                        (
                            page.page_rows,
                            [column for column in page.columns if arrays or not column.array],
                        )
                    ],
                    first_row,
                )
            )
            first_row += page.page_rows

        if first_row >= page.row_count:
            if page.ended:
                return
            if not page.row_count:
                found = yield from session.read_local(
                    "RunRecordService/GetRunRecord", id=_runs.run_id_of(run)
                )
                pause_cause = _runs.warn_if_paused(found.run, pause_cause)
            yield Sleep(_FOLLOW_EVERY_S)


def download_run(
    session: Session,
    run: _runs.RunRecord | int,
    file: str | os.PathLike[str],
    *,
    overwrite: bool = False,
    progress: Callable[[int, int], object] | None = None,
) -> Plan[Path]:
    """Saves the rows that a run has so far as one file, and returns its path. The file appears only
    when it is complete.

    Args:
        run: The run's id or record.
        file: Its name ends in ".parquet" or ".csv".
        overwrite: Whether an existing file is replaced.
        progress: Is called with the rows so far and their total.

    Examples:
        >>> with lab.record_run("sample A7") as run:
        ...     run.record(bias=(0.5, "V"))
        >>> lab.download_run(run.id, "a7.csv").read_text().splitlines()[0]
        'time,bias [V]'
    """
    from pathlib import Path
    from tempfile import TemporaryDirectory

    target = Path(file).expanduser()
    if target.suffix.lower() not in (".parquet", ".csv"):
        raise ValueError(f"{target}: the name must end in .parquet or .csv")
    if target.exists() and not overwrite:
        raise FileExistsError(
            f"{target} already exists: choose another name, or pass overwrite=True"
        )
    target.parent.mkdir(parents=True, exist_ok=True)

    def gather(read_timeout: float) -> Plan[Path]:
        with TemporaryDirectory(prefix=".download-", dir=target.parent) as folder:
            with Path(folder, target.name).open("wb") as part:
                while chunks := (yield from read_stream(_DOWNLOAD, read_timeout)):
                    part.writelines(chunk.data for chunk in chunks)
                    if progress:
                        progress(chunks[-1].rows_done, chunks[-1].row_count)
            return Path(folder, target.name).replace(target)

    return (
        yield from _collect(
            session,
            _DOWNLOAD,
            {"run": _runs.run_id_of(run), "format": target.suffix.lower()[1:]},
            gather,
        )
    )
