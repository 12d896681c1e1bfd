"""Converts readings and history to numpy columns, and those to pandas, Arrow or Polars. It is
imported when a frame is first requested.
"""

from __future__ import annotations

import warnings
from copy import deepcopy
from functools import lru_cache
from itertools import groupby
from operator import attrgetter
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ._rpc._wire import Message
from .tables import GAP, ColumnIndex, History, Readings, quality_name

Array = NDArray[Any]


class Categorical(NamedTuple):
    """A dictionary-encoded column of strings."""

    codes: Array
    categories: list[str]


# All frames have the same quality categories, so that they can be concatenated.
_NAMES = [quality_name(number) for number in range(256)]
_QUALITIES = list(dict.fromkeys(_NAMES))
_CODES = bytes(_QUALITIES.index(name) for name in _NAMES)
_IS_BAD = bytes(name.startswith("bad") for name in _NAMES)
_CELL = np.dtype(
    [("time", "i8"), ("value", "f8"), ("kind", "u1"), ("quality", "u1"), ("text", "O")]
)
# A wide table of this many cells takes 1.6 GB. That is a month of 75 tags at one row per second.
WIDE_CELLS_MAX = 200_000_000


def to_pandas(table: Readings | History) -> Any:
    import pandas as pd

    def convert(column: Array | Categorical) -> Any:
        if isinstance(column, Categorical):
            return pd.Categorical.from_codes(column.codes, column.categories, validate=False)
        if column.dtype.kind == "M":
            return _to_pandas_times(column)
        return column

    return pd.DataFrame(
        {name: convert(column) for name, column in columns(table).items()}, copy=False
    )


def _to_pandas_times(times: Array) -> Any:
    """pandas joins only times of one unit, and those of a run are in nanoseconds."""
    import pandas as pd

    # Passing integers avoids the copy that pandas would make of datetimes.
    nanoseconds = times.astype("M8[ns]", copy=False).view("i8")
    return pd.DatetimeIndex(nanoseconds, dtype=pd.DatetimeTZDtype("ns", "UTC"), copy=False)


def to_arrow(table: Readings | History) -> Any:
    import pyarrow as pa

    def convert(column: Array | Categorical) -> Any:
        if isinstance(column, Categorical):
            return pa.DictionaryArray.from_arrays(
                column.codes, pa.array(column.categories, pa.string())
            )
        if column.dtype.kind == "M":
            return pa.array(column, pa.timestamp(np.datetime_data(column.dtype)[0], "UTC"))
        return pa.array(column, pa.string() if column.dtype.kind == "O" else None)

    return pa.table({name: convert(column) for name, column in columns(table).items()})


def to_polars(table: Readings | History) -> Any:
    import polars

    return polars.from_arrow(to_arrow(table))


def to_wide(history: History, every_ms: int) -> Any:
    import pandas as pd

    span_ms = history._span_ms
    if span_ms is None:
        raise ValueError("this history does not know its period: query it again with lab.history")

    start_ms, end_ms = span_ms
    times = range(-(-start_ms // every_ms) * every_ms, end_ms, every_ms)
    if len(times) * max(len(history.tags), 1) > WIDE_CELLS_MAX:
        size = (
            f"{len(times):,} rows of {len(history.tags)} tags are more than {WIDE_CELLS_MAX:,} "
            "cells"
        )
        raise ValueError(f"{size}: choose a longer interval, a shorter period or fewer tags")

    grid = np.arange(times.start, times.stop, times.step, dtype="i8")
    by_tag = {tag: list(group) for tag, group in groupby(history._tag_histories, attrgetter("tag"))}
    if not history._has_points:
        for tag in by_tag:
            by_tag[tag] = _without_means(by_tag[tag])

    index = _to_pandas_times(grid.view("M8[ms]")).rename("time")
    frame = pd.DataFrame(
        {tag: _held_values(tag_histories, grid) for tag, tag_histories in by_tag.items()},
        index=index,
        copy=False,
    )
    frame.attrs["units"] = {
        tag: _single_unit(tag_histories) for tag, tag_histories in by_tag.items()
    }
    return frame


def _without_means(tag_histories: list[Message]) -> list[Message]:
    """Removes the value of each hourly rollup whose samples differed. Its mean was never read."""
    result = []
    hours = 0
    for tag_history in tag_histories:
        is_mean = np.frombuffer(tag_history.min, "<f8") < np.frombuffer(tag_history.max, "<f8")
        if not is_mean.any():
            result.append(tag_history)
            continue

        copy = deepcopy(tag_history)
        copy.value = np.where(is_mean, np.nan, np.frombuffer(copy.value, "<f8")).tobytes()
        result.append(copy)
        hours += int(is_mean.sum())

    if hours:
        warnings.warn(
            f"{tag_histories[0].tag}: the samples of {hours} hours have expired, so their cells "
            "are NaN; query with points= to get means",
            stacklevel=4,
        )
    return result


def _held_values(tag_histories: list[Message], grid: Array) -> Array:
    """Returns one tag's latest value at each time of the grid."""
    has_text = any(tag_history.text for tag_history in tag_histories)
    # The first row stands for the time before the first sample. `_pieces` adds a row at the start
    # of each gap, which ends the held value.
    pieces = [
        _gap(np.iinfo("i8").min),
        *(rows for _, rows in _pieces(tag_histories, ["text"] if has_text else [])),
    ]
    time, value, quality = (
        np.concatenate([rows[name] for rows in pieces]) for name in ("time", "value", "quality")
    )
    if has_text:
        text = np.concatenate([rows["text"] for rows in pieces])
        is_string = np.isnan(value) & np.array([each is not None for each in text])
        value = np.where(is_string, text, value) if is_string.any() else value

    value[_lookup(quality.tobytes(), _IS_BAD, bool)] = np.nan
    held: Array = value[np.searchsorted(time, grid, "right") - 1]

    # The row of an interval can begin inside a gap. A sample there is valid only at its own time.
    has_intervals = any(tag_history.interval_ms for tag_history in tag_histories)
    ends = np.append(time, np.iinfo("i8").max)
    for gap in (gap for tag_history in tag_histories for gap in tag_history.gaps):
        end_ms = gap.to_unix_ms if has_intervals else ends[np.searchsorted(time, gap.to_unix_ms)]
        held[slice(*np.searchsorted(grid, (gap.from_unix_ms, end_ms)))] = np.nan

    if not has_intervals:
        first = np.searchsorted(time, grid).clip(max=len(time) - 1)
        is_exact = time[first] == grid
        held[is_exact] = value[first[is_exact]]
    return held


def _single_unit(tag_histories: list[Message]) -> str:
    units: list[str] = list(
        dict.fromkeys(tag_history.unit for tag_history in tag_histories if tag_history.quality)
    )
    if len(units) > 1:
        change = f"the unit of {tag_histories[0].tag} changed from {units[0]!r} to {units[1]!r}"
        raise ValueError(
            f"{change}, and a column has one unit: query the periods separately, or use to_pandas()"
        )
    return units[0] if units else str(tag_histories[-1].unit)


def columns(table: Readings | History) -> dict[str, Any]:
    """Returns the table's columns by name, as arrays or `Categorical`."""
    return _readings_columns(table) if isinstance(table, Readings) else _history_columns(table)


def _readings_columns(readings: Readings) -> dict[str, Array | Categorical]:
    wire_format = readings._packed
    if wire_format and not wire_format[0].text:
        packed, index = wire_format
        tags, units = (
            column[np.frombuffer(packed.place, "<u4")] for column in _index_arrays(index)
        )
        return _sample_columns(
            tags,
            np.frombuffer(packed.time_ns, "<i8"),
            np.frombuffer(packed.value, "<f8"),
            units,
            packed.quality,
        )

    cells = np.fromiter(readings._cells.values(), _CELL, len(readings))
    tags = np.array(list(readings), object)
    units = np.array([readings._metadata[tag]["unit"] for tag in readings], object)
    qualities = cells["quality"].tobytes()
    texts = cells["text"].copy()
    result = _sample_columns(tags, cells["time"], cells["value"], units, qualities)
    if texts.tolist().count(None) < len(texts):
        texts[_lookup(qualities, _IS_BAD, bool)] = None
        result["text"] = texts
    return result


def _sample_columns(
    tags: Array, time_ns: Array, values: Array, units: Array, qualities: bytes
) -> dict[str, Array | Categorical]:
    return {
        "tag": tags,
        "time": np.where(time_ns == 0, np.datetime64("NaT", "ns"), time_ns.astype("M8[ns]")),
        "value": np.where(_lookup(qualities, _IS_BAD, bool), np.nan, values),
        "unit": units,
        "quality": Categorical(_lookup(qualities, _CODES, "i1"), _QUALITIES),
    }


# The cache has one entry per watch, and a program has only a few.
@lru_cache(maxsize=8)
def _index_arrays(index: ColumnIndex) -> tuple[Array, Array]:
    return np.array(index.tags, object), np.array(index.units, object)


def _history_columns(history: History) -> dict[str, Array | Categorical]:
    tag_histories = history._tag_histories
    names = ["time", "value", "quality"]
    if any(tag_history.interval_ms for tag_history in tag_histories):
        names += ["min", "max"]
    if any(tag_history.text for tag_history in tag_histories):
        names.append("text")

    pieces = [
        piece
        for _, group in groupby(tag_histories, attrgetter("tag"))
        for piece in _pieces(list(group), names)
    ]
    joined = {
        name: np.concatenate([_gap(0)[name][:0], *(rows[name] for _, rows in pieces)])
        for name in names
    }

    def repeated(field: str) -> Categorical:
        codes: dict[str, int] = {}
        tag_codes = [
            codes.setdefault(getattr(tag_history, field), len(codes)) for tag_history, _ in pieces
        ]
        return Categorical(
            np.repeat(
                np.array(tag_codes, "i1" if len(codes) < 127 else "i4"),
                [len(rows["time"]) for _, rows in pieces],
            ),
            list(codes),
        )

    time, value, quality = (joined.pop(name) for name in names[:3])
    qualities = Categorical(_lookup(quality.tobytes(), _CODES, "i1"), _QUALITIES)
    return {
        "tag": repeated("tag"),
        "time": time.view("M8[ms]"),
        "value": value,
        "unit": repeated("unit"),
        "quality": qualities,
        **joined,
    }


def _pieces(
    tag_histories: list[Message], names: list[str]
) -> list[tuple[Message, dict[str, Array]]]:
    """Returns the rows of one tag, with an extra row at the start of each gap."""
    gaps = sorted(
        (gap.from_unix_ms for tag_history in tag_histories for gap in tag_history.gaps),
        reverse=True,
    )
    pieces = []
    for tag_history in tag_histories:
        rows = _rows(tag_history, "text" in names)
        while gaps and (cut := np.searchsorted(rows["time"], gaps[-1], "right")) < len(
            rows["time"]
        ):
            pieces += [
                (tag_history, {name: column[:cut] for name, column in rows.items()}),
                (tag_history, _gap(gaps.pop())),
            ]
            rows = {name: column[cut:] for name, column in rows.items()}
        pieces.append((tag_history, rows))
    return pieces + [(tag_histories[-1], _gap(start)) for start in reversed(gaps)]


def _rows(tag_history: Message, with_text: bool) -> dict[str, Array]:
    value: Array = np.frombuffer(tag_history.value, "<f8")
    is_bad = _lookup(tag_history.quality, _IS_BAD, bool)

    # An interval has the worst quality within it, but its mean is computed from the available
    # values, so it is kept.
    if not tag_history.interval_ms and is_bad.any():
        value = np.where(is_bad, np.nan, value)

    rows = {
        "time": np.frombuffer(tag_history.time_ms, "<i8"),
        "value": value,
        "quality": np.frombuffer(tag_history.quality, "u1"),
    }
    rows |= {
        name: np.frombuffer(data, "<f8") if data else value
        for name, data in (("min", tag_history.min), ("max", tag_history.max))
    }
    if with_text:
        rows["text"] = np.full(len(value), None, object)
        for row, text in tag_history.text.items():
            rows["text"][row] = None if is_bad[row] else text
    return rows


def _gap(start_ms: int) -> dict[str, Array]:
    numbers = dict.fromkeys(("value", "min", "max"), np.array([np.nan]))
    return {
        "time": np.array([start_ms], "i8"),
        "quality": np.array([GAP], "u1"),
        "text": np.array([None]),
        **numbers,
    }


def _lookup(qualities: bytes, table: bytes, dtype: Any) -> Array:
    return np.frombuffer(bytearray(qualities).translate(table), dtype)
