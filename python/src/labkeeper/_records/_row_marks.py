"""The columns that mark doubtful rows, and their counts. The counts follow from the columns alone,
so a resumed run and a reader arrive at the same numbers.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal, get_args

QUALITY_SUFFIX = ".quality"
UNSETTLED = "setpoints.unsettled"
# The columns of an array's axis, and of the parts of complex numbers.
AXIS_SUFFIX = ".x_axis"
REAL_SUFFIX = ".real_part"
IMAGINARY_SUFFIX = ".imag_part"

OnBadReading = Literal["raise", "empty"]


def check_on_bad_reading(choice: object) -> None:
    if choice not in get_args(OnBadReading):
        raise ValueError(f"on_bad_reading={choice!r}: expected 'raise' or 'empty'")


def is_mark(name: str, element: str) -> bool:
    """Whether the column with this name and element type counts."""
    return element == "text" and (name == UNSETTLED or name.endswith(QUALITY_SUFFIX))


@dataclass(frozen=True)
class RowCounts:
    empty_cells: int = 0
    """The cells that are empty because of a bad reading."""
    unsettled_rows: int = 0
    """The rows that were measured while a setpoint still moved, or after it had failed."""

    def plus(self, name: str, texts: Iterable[str | None]) -> RowCounts:
        """Adds the cells of a column for which `is_mark` holds."""
        present = [text for text in texts if text]
        if name == UNSETTLED:
            return RowCounts(self.empty_cells, self.unsettled_rows + len(present))

        bad = sum(text.startswith("bad") for text in present)
        return RowCounts(self.empty_cells + bad, self.unsettled_rows)

    def describe(self) -> str:
        """Returns an empty text if there is nothing to report."""
        parts = []
        if self.empty_cells == 1:
            parts.append("1 cell is empty because of a bad reading")
        elif self.empty_cells:
            parts.append(f"{self.empty_cells} cells are empty because of bad readings")

        if self.unsettled_rows:
            rows = "1 row was" if self.unsettled_rows == 1 else f"{self.unsettled_rows} rows were"
            parts.append(f"{rows} measured while a setpoint was moving or had failed")
        return "; ".join(parts)

    def added_to(self, message: str) -> str:
        """Returns a run's final message."""
        return "; ".join(part for part in (message, self.describe()) if part)
