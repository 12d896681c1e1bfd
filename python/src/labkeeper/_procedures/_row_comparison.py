"""Compares the rows that a replay computes with the stored ones.

A row differs if the code has used an input that is not a step, such as the clock. The rows after
the replay would then not continue the earlier ones.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Mapping
from typing import Any

from .._records._row_buffer import to_cells, to_scalar
from .._records._run_table import to_plain_values
from .._rpc._wire import Message
from ..errors import LabError
from ..types import Reading

# It lets sums differ between versions of Python, also after a cancellation of several digits.
_TOLERANCE = 1e-9
# The outputs of the run stay as they are during a replay, so reading rows may delay it this long.
# An input that is not a step already shows in the first rows.
_READING_MAX_S = 5.0


class RowComparison:
    def __init__(self, read_page: Callable[[int], Message]) -> None:
        """`read_page` returns the stored rows from a number on, without their arrays."""
        self._read_page = read_page
        self._page: dict[str, list[Any]] = {}
        self._first = self._end = self._next = 0
        self._reading_s = 0.0

    def find_difference(self, row: Mapping[str, Any]) -> str:
        """Compares the next row. Returns its first difference, or an empty text."""
        number = self._next
        self._next += 1

        # A replay gets the first result of a measurement, so readings cannot differ.
        computed = {name: value for name, value in row.items() if not _is_reading(value)}
        if not computed or not self._load(number):
            return ""

        for name, cell in to_cells(computed, 0).items():
            value = to_scalar(cell)
            if value is None or name not in self._page or (name == "time" and name not in row):
                continue

            stored = self._page[name][number - self._first]
            if stored is not None and not _is_close(value, stored):
                return f"{name} = {value!r} in row {number}, which has {stored!r}"
        return ""

    def _load(self, number: int) -> bool:
        """Returns whether the page has this row."""
        if number >= self._end and self._reading_s < _READING_MAX_S:
            began = time.monotonic()
            try:
                page = self._read_page(number)
            except LabError:
                # The run's next row fails if the rows stay out of reach.
                self._reading_s = math.inf
                return False

            self._page = {
                column.name: to_plain_values(column) for column in page.columns if not column.array
            }
            self._first = number
            self._end = number + page.page_rows
            self._reading_s += time.monotonic() - began if page.page_rows else math.inf
        return number < self._end


def _is_reading(value: Any) -> bool:
    return isinstance(value[0] if isinstance(value, tuple) and value else value, Reading)


def _is_close(value: Any, stored: Any) -> bool:
    if not isinstance(value, float) and not isinstance(stored, float):
        return bool(value == stored)
    if isinstance(value, str) or isinstance(stored, str):
        return False
    return math.isclose(value, stored, rel_tol=_TOLERANCE) or (
        math.isnan(value) and math.isnan(stored)
    )
