"""Converts the readings of a measurement to the data of its step, and back. Does no I/O.

An array would fill the journal. Its step names the cell in which the run has recorded it instead,
or else its place in the replay table.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping
from functools import cached_property, partial
from typing import Any

from .._plans._arrays import _import_numpy
from .._programs._results import decode_reading, encode_reading
from ..types import Reading
from ._replay_table import Reference

# The key of an array's row and column. Its value is None until the array is recorded.
_CELL = "cell"
# The key of an array's reference, type and shape, if it is in the replay table.
_STORED = "stored"
_AXIS = "axis"
LoadCell = Callable[[int, str], Any]
Store = Callable[[bytes], Reference]
Load = Callable[[Reference], bytes]


class _RecordedReading(Reading):
    """A replayed reading of an array. Many replays do not use the array, so it is loaded late."""

    _load: Callable[[], Any]

    @cached_property
    def value(self) -> Any:
        return self._load()


class Axes:
    """Stores each axis only when it has changed."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._latest: dict[str, tuple[bytes, Reference]] = {}

    def to_record(self, axis: Reading) -> dict[str, Any]:
        data = axis.value.tobytes()
        if axis.tag not in self._latest or self._latest[axis.tag][0] != data:
            self._latest[axis.tag] = data, self._store(data)
        return _to_record(axis) | {_STORED: _describe(axis.value, self._latest[axis.tag][1])}


class Measurement:
    """A new measurement. `data` is complete once its arrays are recorded or stored."""

    def __init__(self, readings: Reading | Mapping[str, Reading], axes: Axes) -> None:
        each = [readings] if isinstance(readings, Reading) else list(readings.values())
        self._records = [_to_record(reading) for reading in each]
        self._arrays = {reading.tag: reading.value for reading in each if _has_array(reading)}
        self._copies = {tag: array.copy() for tag, array in self._arrays.items()}
        """What the program gets. It may change them, but a replay needs the measured ones."""
        self._axes = {reading.tag: reading.axis for reading in each}
        self.size = sum(array.nbytes for array in self._arrays.values())
        self.data: Any = self._records[0] if isinstance(readings, Reading) else self._records

        for reading, record in zip(each, self._records, strict=True):
            if reading.axis is not None:
                record[_AXIS] = axes.to_record(reading.axis)

    def readings(self) -> Any:
        """Returns what a replay returns too, so that the code cannot use a field that it lacks."""

        def restore(record: dict[str, Any]) -> Reading:
            reading = decode_reading(record)
            if _CELL not in record:
                return reading
            value = self._copies[reading.tag]
            axis = self._axes[reading.tag]
            return dataclasses.replace(reading, value=value, axis=axis)

        return _each(self.data, restore)

    def shown(self) -> object:
        """Returns the result for the list of steps: each value, or a quality that is bad."""
        return _each(self.data, _show)

    def unrecorded_tag(self) -> str:
        """Returns a tag whose array is stored nowhere, or an empty text."""
        return next((str(record["tag"]) for record in self._unrecorded()), "")

    def note_row(self, number: int, row: Mapping[str, Any]) -> None:
        """Notes which of its arrays this row has unchanged."""
        for column, cell in row.items():
            value = cell[0] if isinstance(cell, tuple) and cell else cell
            value = value.value if isinstance(value, Reading) else value
            for record in self._unrecorded():
                measured = self._arrays[record["tag"]]
                if value is self._copies[record["tag"]] and _is_equal(value, measured):
                    record[_CELL] = [number, column]

    def store_unrecorded(self, store: Store) -> None:
        for record in self._unrecorded():
            array = self._arrays[record["tag"]]
            record[_STORED] = _describe(array, store(array.tobytes()))

    def _unrecorded(self) -> list[dict[str, Any]]:
        return [
            record
            for record in self._records
            if _CELL in record and not record[_CELL] and _STORED not in record
        ]


def _is_equal(array: Any, other: Any) -> bool:
    return bool((array.shape, array.tobytes()) == (other.shape, other.tobytes()))


def _has_array(reading: Reading) -> bool:
    return hasattr(reading.value, "shape") and not reading.is_bad


def _describe(array: Any, reference: Reference) -> list[Any]:
    return [reference, array.dtype.str, list(array.shape)]


def _load_stored(load: Load, reference: Reference, dtype: str, shape: list[int]) -> Any:
    return _import_numpy().frombuffer(load(reference), dtype).reshape(shape).copy()


def _to_record(reading: Reading) -> dict[str, Any]:
    if not hasattr(reading.value, "shape"):
        return encode_reading(reading)

    record = encode_reading(dataclasses.replace(reading, value=None))
    if _has_array(reading):
        record[_CELL] = None
    return record


def _show(record: dict[str, Any]) -> object:
    if record["quality"].startswith("bad"):
        return record["quality"]
    return "array" if _CELL in record else record["value"]


def _each(data: Any, convert: Callable[[dict[str, Any]], Any]) -> Any:
    if isinstance(data, dict):
        return convert(data)
    return {record["tag"]: convert(record) for record in data}


def rows_needed(data: Any) -> int:
    """Returns the number of rows that a run must have, so that they include a step's arrays."""
    records = [data] if isinstance(data, dict) else data
    return int(max((each[_CELL][0] + 1 for each in records if each.get(_CELL)), default=0))


def replayed_readings(data: Any, load_cell: LoadCell, load: Load) -> Any:
    def restore(record: dict[str, Any]) -> Reading:
        reading = decode_reading(record)
        if _CELL not in record:
            return reading

        if _STORED in record:
            load_array = partial(_load_stored, load, *record[_STORED])
        elif record[_CELL]:
            load_array = partial(load_cell, *record[_CELL])
        else:
            why = "the run ended before it had recorded the array"
            return dataclasses.replace(reading, quality="bad:no_value", why=why)

        axis = restore(record[_AXIS]) if _AXIS in record else None
        recorded = object.__new__(_RecordedReading)
        vars(recorded).update(vars(reading), _load=load_array, axis=axis)
        del vars(recorded)["value"]
        return recorded

    return _each(data, restore)
