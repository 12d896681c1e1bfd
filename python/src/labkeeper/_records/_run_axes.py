"""Turns the recorded axes of a run's arrays into the dimensions and coordinates of a dataset."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from .._plans._arrays import _import_numpy


@dataclass
class Axis:
    values: Any
    """One row of x values if they never change, or else one for each row of the run."""
    unit: str
    dimension: str = ""

    def equals(self, values: Any, unit: str) -> bool:
        """Whether a column of arrays has these values wherever it has any."""
        if unit != self.unit or values.dtype.kind not in "iuf":
            return False
        if values.shape[-1] != self.values.shape[-1]:
            return False

        is_missing = _import_numpy().isnan(values)
        return bool(((values == self.values) | is_missing).all() and not is_missing.all())


def axis_of(stored: Any, traces: Any, unit: str) -> Axis | None:
    """Returns the axis of a column of padded waveforms, or None if it does not fit them.

    `stored` has the axis in each row where it has changed, and otherwise None.
    """
    numpy = _import_numpy()
    changes = [(row, axis) for row, axis in enumerate(stored) if axis is not None]
    if traces.ndim != 2 or max((len(axis) for _, axis in changes), default=0) != traces.shape[1]:
        return None

    first_row, first = changes[0]
    is_constant = all(numpy.array_equal(axis, first, equal_nan=True) for _, axis in changes)
    has_earlier_trace = first_row > 0 and not (traces[:first_row] != traces[:first_row]).all()
    if is_constant and not has_earlier_trace:
        return Axis(first, unit)

    values = numpy.full(traces.shape, numpy.nan)
    ends = [row for row, _ in changes[1:]] + [len(traces)]
    for (row, axis), end in zip(changes, ends, strict=True):
        values[row:end, : len(axis)] = axis
    return Axis(values, unit)
