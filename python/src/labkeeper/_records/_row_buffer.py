"""Converts a user's values to the columns of a run, and keeps the rows until they are acknowledged.
Does no I/O.
"""

from __future__ import annotations

import contextlib
import numbers
import struct
from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from enum import Enum
from typing import Any, NamedTuple

from .._plans._arrays import DTYPES, _import_numpy
from .._rpc._wire import Message, pb
from ..types import Reading
from ._row_marks import (
    AXIS_SUFFIX,
    IMAGINARY_SUFFIX,
    QUALITY_SUFFIX,
    REAL_SUFFIX,
    UNSETTLED,
    OnBadReading,
    RowCounts,
    is_mark,
)

# A request ends at this size, so that a node stores and copies it well within the timeout of one
# attempt.
_BATCH_BYTES_MAX = 2 << 20
# The site's limits. A row has room for the largest array of a tag.
_BATCH_ROWS_MAX = 65_536
_COLUMNS_MAX = 2_000
_NAME_BYTES_MAX = 255
_DIMENSIONS_MAX = 8
_ROW_BYTES_MAX = 36 << 20
ABSENT = -1
_ELEMENTS = {dtype: element for element, dtype in DTYPES.items()} | {"bool": "bool"}
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_pack_float = struct.Struct("<d").pack
_pack_int = struct.Struct("<q").pack
_unpack_int = struct.Struct("<q").unpack

# The element type, and for an array the lengths of its dimensions after the first.
Kind = tuple[str, tuple[int, ...] | None]
# The kind, the unit if the value states one, the number of elements, and their bytes.
Cell = tuple[Kind, str | None, int, bytes]
_FLOAT: Kind = ("f64", None)
_INTEGER: Kind = ("i64", None)
_TIME: Kind = ("time", None)


@dataclass(slots=True)
class _Column:
    kind: Kind
    unit: str
    lengths: list[int] = field(default_factory=list)
    data: bytearray = field(default_factory=bytearray)

    def truncate(self, rows: int) -> None:
        element = self.kind[0]
        element_bytes = {"bool": 1, "text": 1, "time": 8}.get(element) or int(element[1:]) // 8
        del self.lengths[rows:]
        del self.data[element_bytes * sum(length for length in self.lengths if length != ABSENT) :]


class RowBatch(NamedTuple):
    """The rows of one request."""

    first_row: int
    end_row: int
    columns: list[Message]
    position: str
    size: int


def to_cells(
    row: Mapping[str, Any],
    time_s: float,
    *,
    on_bad_reading: OnBadReading = "raise",
    unsettled: Iterable[str] = (),
) -> dict[str, Cell]:
    """Converts the values of a row, and adds its time. A reading that is not good also fills the
    column `NAME.quality`. The `unsettled` tags and those of the readings mark the row.
    """
    unsettled_tags = set(unsettled)
    cells: dict[str, Cell] = {"time": (_TIME, None, 1, _pack_int(int(time_s * 1e6) * 1_000))}
    for name, value in row.items():
        # A float, alone or with its unit, is the most common value. It needs none of the checks
        # below.
        reading, given_unit = value if _is_pair(value) else (value, None)
        if type(reading) is float:
            cells[name] = _FLOAT, given_unit, 1, _pack_float(reading)
            continue

        if isinstance(reading, Reading):
            unsettled_tags.update(reading.unsettled)
            if not reading.is_good:
                cells[f"{name}{QUALITY_SUFFIX}"] = _to_cell(name, reading.quality, None)
            if reading.is_bad and on_bad_reading == "empty":
                if kind := _kind_of_tag(reading):
                    unit = reading.unit if given_unit is None else given_unit
                    cells[name] = kind, unit, ABSENT, b""
                continue

        value, unit = split_unit(name, value)
        if _is_complex(value):
            real, imaginary = _split_complex(value)
            cells[f"{name}{REAL_SUFFIX}"] = _to_cell(name, real, unit)
            cells[f"{name}{IMAGINARY_SUFFIX}"] = _to_cell(name, imaginary, unit)
        # A masked element would be converted to 0.
        elif value is not None and type(value).__name__ != "MaskedConstant":
            cells[name] = _to_cell(name, value, unit)

        if isinstance(reading, Reading) and (axis := reading.axis) is not None:
            cells[f"{name}{AXIS_SUFFIX}"] = _to_cell(name, axis.value, axis.unit)

    mark_unsettled(cells, unsettled_tags)
    return cells


def mark_unsettled(cells: dict[str, Cell], tags: Iterable[str]) -> None:
    marked = cells[UNSETTLED][3].decode().split() if UNSETTLED in cells else []
    if all_tags := {*marked, *tags}:
        cells[UNSETTLED] = _to_cell(UNSETTLED, " ".join(sorted(all_tags)), None)


def to_scalar(cell: Cell) -> bool | int | float | str | None:
    """Returns the value of a cell as it is stored, or None if it is an array or empty."""
    (element, inner), _, length, data = cell
    if inner is not None or length == ABSENT:
        return None
    if element == "text":
        return data.decode()

    value: float = struct.unpack({"bool": "?", "f64": "<d"}.get(element, "<q"), data)[0]
    return value


def _is_complex(value: Any) -> bool:
    if isinstance(value, list | tuple):
        return any(type(item) is not float and _is_complex(item) for item in value)
    return isinstance(value, complex) or getattr(getattr(value, "dtype", None), "kind", "") == "c"


def _split_complex(value: Any) -> tuple[Any, Any]:
    if not isinstance(value, complex):
        value = _import_numpy().asanyarray(value)
    return value.real, value.imag


def _kind_of_tag(reading: Reading) -> Kind | None:
    """Returns the kind of a column whose first reading is bad. Only a value shows that of an
    array.
    """
    if reading.is_array or not reading.type:
        return None
    if reading.type == "bool":
        return "bool", None
    if reading.type.startswith(("string", "text")):
        return "text", None

    # A scaled register has an integer type. Its first float widens the column.
    return _FLOAT if reading.type.startswith("f") else _INTEGER


def _is_pair(value: Any) -> bool:
    return isinstance(value, tuple) and len(value) == 2 and isinstance(value[1], str)


def split_unit(name: str, value: Any) -> tuple[Any, str | None]:
    """Returns the plain value and the unit of a reading, a pair or a quantity of Pint. Any other
    value has no unit.
    """
    value, unit = value if _is_pair(value) else (value, None)
    if isinstance(value, Reading):
        if unit is not None and value.unit not in ("", unit):
            raise ValueError(
                f"{name}: the reading is in {value.unit!r}, not {unit!r}; convert float(reading) "
                "yourself"
            )
        return value.to_numpy() if value.is_array else value.checked(), unit or value.unit

    if hasattr(value, "m_as"):
        return (value.m_as(unit), unit) if unit else (value.magnitude, f"{value.units:~}")
    return value, unit


def _to_cell(name: str, value: Any, unit: str | None) -> Cell:
    if getattr(value, "shape", None) == ():
        # The `item` of a time in nanoseconds is an integer.
        if value.dtype.kind == "M" and isinstance(value.item(), int):
            return _to_integer(name, value.astype("M8[ns]").item(), _TIME, None)
        if value.dtype.kind == "M":
            value = value.astype("M8[us]").item().replace(tzinfo=UTC)
        elif value.dtype.kind == "m":
            raise TypeError(f"{name}: a {value.dtype} cannot be recorded; convert it to seconds")
        else:
            value = value.item()

    if isinstance(value, bool):
        return ("bool", None), unit, 1, bytes([value])
    if isinstance(value, str):
        text = value.encode(errors="replace")
        return ("text", None), unit, len(text), text
    if isinstance(value, datetime):
        microseconds = (value.astimezone(UTC) - _EPOCH) // timedelta(microseconds=1)
        # A time of pandas also has nanoseconds.
        nanoseconds = microseconds * 1_000 + getattr(value, "nanosecond", 0)
        return _to_integer(name, nanoseconds, _TIME, None)
    if isinstance(value, int | numbers.Integral):
        return _to_integer(name, int(value), _INTEGER, unit)
    if isinstance(value, float | numbers.Real):
        return _FLOAT, unit, 1, _pack_float(value)
    if isinstance(value, list | tuple | range) or hasattr(value, "__array__"):
        return _to_array(name, value, unit)
    if isinstance(value, Enum):
        return _to_cell(name, value.name, unit)
    raise TypeError(
        f"{name}: a {type(value).__name__} cannot be recorded; use a number, a text or an array"
    )


def _to_integer(name: str, value: int, kind: Kind, unit: str | None) -> Cell:
    if not -(2**63) <= value < 2**63:
        raise ValueError(
            f"{name}: {value} does not fit into a signed 64-bit integer; record it as a float or a "
            "text"
        )
    return kind, unit, 1, _pack_int(value)


def _to_array(name: str, value: Any, unit: str | None) -> Cell:
    # A list has no element type, and a masked element needs NaN. Both become floats.
    if isinstance(value, list | tuple | range) or hasattr(value, "filled"):
        _check_floats(name, value)
    if isinstance(value, list | tuple | range) and not (value and getattr(value[0], "shape", ())):
        # A program can record a waveform without NumPy.
        with contextlib.suppress(struct.error):
            return ("f64", ()), unit, len(value), struct.pack(f"<{len(value)}d", *value)

    numpy = _import_numpy()
    try:
        # A list has no element type, and its first row may hold only whole numbers.
        array = (
            numpy.asarray(value) if hasattr(value, "__array__") else numpy.asarray(value, "float64")
        )
    except (TypeError, ValueError) as error:
        raise TypeError(f"{name}: this is not an array of real numbers: {error}") from None

    if isinstance(value, numpy.ma.MaskedArray):
        array = value.astype("float64").filled(numpy.nan)

    if array.dtype.name not in _ELEMENTS:
        raise TypeError(
            f"{name}: an array of {array.dtype} cannot be recorded; convert it with astype(float)"
        )
    if not 1 <= array.ndim <= _DIMENSIONS_MAX or 0 in array.shape[1:]:
        raise ValueError(
            f"{name}: an array can have {_DIMENSIONS_MAX} dimensions, and only the first can be "
            f"empty, not {array.shape}"
        )

    data = array.astype(array.dtype.newbyteorder("<"), copy=False).tobytes()
    return (_ELEMENTS[array.dtype.name], array.shape[1:]), unit, array.size, data


def _check_floats(name: str, value: Any) -> None:
    """Raises if a conversion to floats would change a number, or any number in a list or array."""
    kind = getattr(getattr(value, "dtype", None), "kind", "")
    if kind in ("m", "M"):
        raise TypeError(f"{name}: an array of times cannot be recorded; convert them to seconds")

    if kind in ("i", "u") and value.dtype.itemsize == 8:
        value = value.tolist()
    if isinstance(value, list | tuple | range):
        for item in value:
            if type(item) is not float:
                _check_floats(name, item)
    elif isinstance(value, int) and float(value) != value:
        raise ValueError(
            f"{name}: {value} would be rounded to a float; convert it with float(), or record it "
            "in a column or a NumPy array that has only integers"
        )


def _describe(kind: Kind, unit: str) -> str:
    element, inner = kind
    text = (
        element if inner is None else f"arrays of {element}[{', '.join(map(str, ('n', *inner)))}]"
    )
    return f"{text} in {unit!r}" if unit else f"{text} without a unit"


class RowBuffer:
    """The rows that are not yet acknowledged. Those in `batches` never change, so that a retry
    sends the same request.
    """

    def __init__(
        self, row_count: int = 0, columns: Iterable[Message] = (), counts: RowCounts | None = None
    ) -> None:
        """Continues after `row_count` rows that have these `RunColumn` messages and `counts`."""
        self._columns = {
            each.name: _Column(
                (each.element, tuple(each.inner_shape) if each.array else None), each.unit
            )
            for each in columns
        }
        self._unread = {name for name, column in self._columns.items() if column.kind == _INTEGER}
        """The columns of integers whose earlier rows this buffer has not seen."""
        self._unroundable: dict[str, int] = {}
        """For each column that has one, an integer that no float equals."""
        self._axes: dict[str, bytes | None] = {
            name: None for name in self._columns if name.endswith(AXIS_SUFFIX)
        }
        """The last cell of each column with an axis; None if this buffer has not seen it."""
        self.batches: deque[RowBatch] = deque()
        self.row_count = self.acknowledged = row_count
        self.counts = counts or RowCounts()
        self.position = ""
        """The position that is stored with the next batch."""
        self._open_rows = self._open_bytes = 0

    def columns_to_read(self, cells: Mapping[str, Cell]) -> list[str]:
        """Returns the columns whose stored integers must be passed to `note_integers` before this
        row is added, because it would turn them into floats.
        """
        return [name for name in self._unread if name in cells and cells[name][0] == _FLOAT]

    def note_integers(self, name: str, values: Iterable[int | None]) -> None:
        """Notes values that a column of integers has."""
        self._unread.discard(name)
        for value in values:
            if value is not None and float(value) != value:
                self._unroundable[name] = value

    def add(self, cells: Mapping[str, Cell]) -> None:
        """Adds a row. If it does not fit the columns, or Ctrl-C interrupts the call, the earlier
        rows stay whole.
        """
        cells, new_axes = self._with_changed_axes(cells)
        columns = self._columns
        rows = self._open_rows
        size = 0
        is_unusual = False
        counts = self.counts
        for name, (kind, unit, _, data) in cells.items():
            size += len(data)
            if kind[0] == "text" and is_mark(str(name), "text"):
                counts = counts.plus(name, [data.decode()])

            column = columns.get(name)
            is_unusual = (
                is_unusual
                or column is None
                or column.kind != kind
                or (unit is not None and unit != column.unit)
            )

        if size > _ROW_BYTES_MAX:
            raise ValueError(
                f"a row can have {_ROW_BYTES_MAX >> 20} MiB, not {size >> 20}; record its arrays "
                "in several rows"
            )

        if is_unusual:
            # An empty cell only has to create its column, and fits any existing one.
            cells = {
                name: cell
                for name, cell in cells.items()
                if cell[2] != ABSENT or name not in columns
            }
            self._check(cells)

        # Each row also has a length in every column.
        if (
            self._open_bytes + size + 4 * rows * (len(columns) + len(cells)) > _BATCH_BYTES_MAX
            or rows == _BATCH_ROWS_MAX
        ):
            self.close_batch()
            columns = self._columns
            rows = 0
        if is_unusual:
            cells = self._adapt(cells)

        try:
            for name, (kind, _, length, data) in cells.items():
                column = columns[name]
                if kind == _INTEGER and data:
                    [integer] = _unpack_int(data)
                    if float(integer) != integer:
                        self._unroundable[name] = integer
                if len(column.lengths) < rows:
                    column.lengths += [ABSENT] * (rows - len(column.lengths))

                column.lengths.append(length)
                column.data += data
        except BaseException:
            for column in columns.values():
                column.truncate(rows)
            raise

        # No call comes between these changes, so a KeyboardInterrupt cannot separate them.
        self._open_rows = rows + 1
        self._open_bytes += size
        self.row_count += 1
        self.counts = counts
        self._axes.update(new_axes)

    def _with_changed_axes(
        self, cells: Mapping[str, Cell]
    ) -> tuple[Mapping[str, Cell], dict[str, bytes]]:
        """An axis is stored only when it changes. An empty one says that an array has none."""
        given = [name for name in cells if isinstance(name, str) and name.endswith(AXIS_SUFFIX)]
        if not given and not self._axes:
            return cells, {}

        kept = dict(cells)
        new = {}
        for name in dict.fromkeys([*given, *self._axes]):
            trace = name.removesuffix(AXIS_SUFFIX)
            if trace not in cells and trace + REAL_SUFFIX not in cells:
                continue

            cell = kept.pop(name, None) or (self._columns[name].kind, None, 0, b"")
            if self._axes.get(name) != cell[3]:
                kept[name] = cell
                new[name] = cell[3]
        return kept, new

    def close_batch(self) -> None:
        """Moves the rows that were added since the last call into a batch."""
        if not (rows := self._open_rows):
            return

        messages = []
        for name, column in self._columns.items():
            element, inner = column.kind
            lengths = column.lengths + [ABSENT] * (rows - len(column.lengths))
            fields = {"element": element, "array": inner is not None, "inner_shape": inner or ()}
            messages.append(
                pb.RunColumn(
                    name=name, unit=column.unit, lengths=lengths, data=bytes(column.data), **fields
                )
            )

        batch = RowBatch(
            self.row_count - rows, self.row_count, messages, self.position, self._open_bytes
        )
        emptied = {
            name: _Column(column.kind, column.unit) for name, column in self._columns.items()
        }
        # Python raises KeyboardInterrupt only at calls and in loops, so it cannot separate these
        # changes.
        self._columns = emptied
        self._open_rows = 0
        self._open_bytes = 0
        self.batches += (batch,)

    def acknowledge(self) -> None:
        """Drops the oldest batch, which the site has stored."""
        self.acknowledged = self.batches[0].end_row
        self.batches.popleft()

    def _check(self, cells: Mapping[str, Cell]) -> None:
        for name, (kind, unit, _, data) in cells.items():
            if (column := self._columns.get(name)) is None:
                self._check_not_mixed(name)
                if (
                    not isinstance(name, str)
                    or not name
                    or max(len(name.encode()), len((unit or "").encode())) > _NAME_BYTES_MAX
                ):
                    raise ValueError(
                        f"{name!r}: the name of a column is a text, and it and its unit have at "
                        f"most {_NAME_BYTES_MAX} bytes"
                    )
            elif unit not in (None, column.unit) or (
                kind != column.kind and {kind, column.kind} != {_FLOAT, _INTEGER}
            ):
                new = _describe(kind, column.unit if unit is None else unit)
                raise ValueError(
                    f"the column {name} holds {_describe(column.kind, column.unit)}, not {new}; "
                    "convert it, or use a new name"
                )
            elif (column.kind, kind) == (_FLOAT, _INTEGER):
                _check_floats(name, int.from_bytes(data, "little", signed=True))
            elif kind == _FLOAT and name in self._unroundable:
                raise ValueError(
                    f"the column {name} holds the integer {self._unroundable[name]}, which a float "
                    "in this column would round; convert the value with int(), or use a new name"
                )

        if len(self._columns.keys() | cells.keys()) > _COLUMNS_MAX:
            raise ValueError(f"a run can have {_COLUMNS_MAX} columns; record an array instead")

    def _check_not_mixed(self, name: object) -> None:
        whole = str(name).removesuffix(REAL_SUFFIX)
        if whole in self._columns or whole + REAL_SUFFIX in self._columns:
            raise ValueError(
                f"the column {whole} cannot hold both real and complex numbers; convert all of "
                "them to complex, or use a new name"
            )

    def _adapt(self, cells: Mapping[str, Cell]) -> dict[str, Cell]:
        """Adds new columns, and converts integers to floats where a column has both."""
        adapted = dict(cells)
        for name, (kind, unit, _, data) in cells.items():
            column = self._columns.get(name) or self._columns.setdefault(
                name, _Column(kind, unit or "")
            )
            if (column.kind, kind) == (_FLOAT, _INTEGER):
                adapted[name] = _FLOAT, unit, 1, _integers_to_floats(data)
            elif (column.kind, kind) == (_INTEGER, _FLOAT):
                # The conversion comes first, so that an interrupt cannot leave integers in a
                # column of floats.
                floats = bytearray(_integers_to_floats(column.data))
                column.kind = _FLOAT
                column.data = floats
        return adapted


def _integers_to_floats(data: bytes | bytearray) -> bytes:
    count = len(data) // 8
    return struct.pack(f"<{count}d", *struct.unpack(f"<{count}q", data))
