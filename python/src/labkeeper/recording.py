"""Records arrays to Parquet files with list columns. It needs `pip install 'labkeeper[arrow]'`."""

from __future__ import annotations

import contextlib
import os
import sys
import warnings
from pathlib import Path
from typing import Any, NamedTuple, Self

from ._formats._scalars import has_masked, reject_times
from ._programs._run_rows import recording_run
from .types import Reading, Value

try:
    import numpy
    import pyarrow
    import pyarrow.parquet
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(
        f"labkeeper.recording needs {error.name}: pip install 'labkeeper[arrow]'", name=error.name
    ) from None

__all__ = ["ArrayRecorder"]

# A file is written when the arrays that wait for it reach this size, which is twice the size of the
# largest array.
FILE_BYTES_MAX = 64 << 20
_COLUMNS = ("tag", "time", "unit", "quality", "x", "shape", "values")


class _Row(NamedTuple):
    reading: Reading
    array: Any
    columns: dict[str, Value]


class ArrayRecorder:
    """Writes arrays to `DIRECTORY/SEGMENT/DEVICE/TAG/*.parquet`, with one row for each array.

    A file gets its name only when it is complete and on disk, and it is never changed. A crash
    therefore loses only the rows that wait for their file. With the default of one row per file, no
    row waits after `add` has returned. Use it from one thread.

    A program has no working directory of its own. With a relative directory, its rows are therefore
    recorded in its run, as by `Procedure.record`, with one column for each tag.

    Args:
        directory: The top folder. It is created if it is missing.
        rows_per_file: A tag's file is written when it has this many rows, or 64 MiB of arrays.

    Examples:
        >>> with ArrayRecorder("spectra", rows_per_file=100) as recorder:
        ...     recorder.add(lab.measure("hall/spec/spectrum"))
    """

    def __init__(self, directory: str | os.PathLike[str], *, rows_per_file: int = 1) -> None:
        if rows_per_file < 1:
            raise ValueError(f"rows_per_file={rows_per_file!r}: expected at least 1")
        self.directory = Path(directory)
        self._rows_per_file = rows_per_file
        if self.directory.is_absolute() or not recording_run():
            self.directory.mkdir(parents=True, exist_ok=True)
        self._waiting: dict[str, list[_Row]] = {}
        self._last_added: dict[str, object] = {}
        self._first_types: dict[Path, dict[str, Any]] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.flush()

    def add(self, reading: Reading, /, **columns: Value | Reading) -> None:
        """Adds an array. An exact repetition of the tag's previous row is skipped. Raises
        `BadQuality` if the reading is bad.

        Args:
            reading: A reading from `lab.measure` or `lab.array`. A scalar one is stored as one
                element with an empty shape.
            **columns: Further values of its row, such as a temperature or its reading.

        Examples:
            >>> ArrayRecorder("spectra").add(
            ...     lab.measure("hall/spec/spectrum"), temperature=4.2, sample="A7"
            ... )
        """
        if reserved := sorted(columns.keys() & _COLUMNS):
            raise ValueError(
                f"the recorder writes the column {reserved[0]} itself; choose another name"
            )

        values = {name: _column_value(name, value) for name, value in columns.items()}
        tag = reading.tag
        if not self.directory.is_absolute() and (run := recording_run()):
            if self._last_added.get(tag) != (reading.time, values):
                run.record_row({tag: reading, **columns})
                self._last_added[tag] = reading.time, values
            return

        array = (
            reading.to_numpy().copy()
            if reading.is_array or hasattr(reading.value, "shape")
            else numpy.array(_column_value(tag, reading))
        )
        row = _Row(reading, array, values)
        if self._last_added.get(tag) != (reading.time, values):
            if self._waiting.get(tag) and _schema_key(self._waiting[tag][0]) != _schema_key(row):
                self._write(tag)
            self._waiting.setdefault(tag, []).append(row)
            self._last_added[tag] = reading.time, values

        rows = self._waiting.get(tag, [])
        if (
            len(rows) >= self._rows_per_file
            or sum(row.array.nbytes for row in rows) >= FILE_BYTES_MAX
        ):
            self._write(tag)

    def flush(self) -> None:
        """Writes all rows that wait for their file. The end of a `with` block calls it.

        Examples:
            >>> recorder = ArrayRecorder("spectra", rows_per_file=100)
            >>> recorder.add(lab.measure("hall/spec/spectrum"))
            >>> recorder.flush()
        """
        for tag in list(self._waiting):
            self._write(tag)

    def _write(self, tag: str) -> None:
        """Writes the waiting rows of a tag. If that fails, they keep waiting."""
        rows = self._waiting[tag]
        folder = self.directory / tag
        folder.mkdir(parents=True, exist_ok=True)

        # The random part keeps two recorders from replacing each other's files.
        name = f"{rows[0].reading.time:%Y%m%dT%H%M%S.%fZ}-{os.urandom(4).hex()}"
        # Readers of Parquet folders skip names that start with a dot.
        temporary = folder / f".{name}.tmp"
        table = _to_table(rows)
        try:
            with temporary.open("wb") as file:
                pyarrow.parquet.write_table(table, file, compression="zstd")
                file.flush()
                os.fsync(file.fileno())
            temporary.rename(folder / f"{name}.parquet")
        finally:
            temporary.unlink(missing_ok=True)

        del self._waiting[tag]
        for changed in (folder, *folder.parents[: tag.count("/") + 1]):
            _sync_directory(changed)
        self._warn_if_columns_differ(folder, _column_types(table.schema))

    def _warn_if_columns_differ(self, folder: Path, types: dict[str, Any]) -> None:
        """DuckDB and pandas apply the schema of a folder's first file to all files. They drop other
        columns, and DuckDB rounds numbers.
        """
        if folder not in self._first_types:
            # An unreadable older file must not stop the recording.
            with contextlib.suppress(OSError, ValueError):
                self._first_types[folder] = _column_types(
                    pyarrow.parquet.read_schema(min(folder.glob("*.parquet")))
                )

        first = self._first_types.setdefault(folder, types)
        if changed := sorted(name for name in first | types if first.get(name) != types.get(name)):
            warnings.warn(
                f"the files in {folder} differ in these columns: {', '.join(changed)}. All rows "
                "are saved, but readers may drop or round values. Record to a new directory, or "
                "read with DuckDB's read_parquet(..., union_by_name=true)",
                stacklevel=4,
            )


def _column_value(name: str, value: Any) -> Value:
    """Converts an integer to a float if that is exact, so that a scan over 0, 0.5 and 1 has one
    column type in all its files.
    """
    if isinstance(value, Reading) and not value.is_array:
        value = value.checked()

    reject_times(value)
    plain = value.item() if hasattr(value, "item") and not has_masked(value) else value
    if not isinstance(plain, Value):
        raise TypeError(
            f"the column {name} must be a bool, a number, a str or a scalar reading, not "
            f"{type(value).__name__}"
        )
    return (
        float(plain)
        if isinstance(plain, int) and not isinstance(plain, bool) and abs(plain) <= 2**53
        else plain
    )


def _column_types(schema: Any) -> dict[str, Any]:
    return dict(zip(schema.names, schema.types, strict=True))


def _schema_key(row: _Row) -> object:
    return row.array.dtype.kind == "U" or row.array.dtype, {
        name: type(value) for name, value in row.columns.items()
    }


def _to_table(rows: list[_Row]) -> Any:
    readings = [row.reading for row in rows]
    element = pyarrow.from_numpy_dtype(rows[0].array.dtype)
    table = {
        "tag": [reading.tag for reading in readings],
        "time": pyarrow.array(
            [reading.time for reading in readings], pyarrow.timestamp("us", "UTC")
        ),
        "unit": [reading.unit for reading in readings],
        "quality": [reading.quality for reading in readings],
        "x": [reading.x for reading in readings],
        "shape": pyarrow.array([row.array.shape for row in rows], pyarrow.list_(pyarrow.uint32())),
        "values": pyarrow.array([row.array.ravel() for row in rows], pyarrow.list_(element)),
    }
    return pyarrow.table(
        table | {name: [row.columns[name] for row in rows] for name in rows[0].columns}
    )


def _sync_directory(path: Path) -> None:
    if sys.platform != "win32":
        descriptor = os.open(path, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
