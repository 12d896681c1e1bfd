"""Results with many samples. Samples stay raw numbers until they are accessed, and convert to data
frames without an object per sample.
"""

from __future__ import annotations

import importlib
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Any

from ._formats import _html
from ._formats._time import Duration, from_ms, from_ns, seconds
from ._rpc import _wire
from .types import Reading, Value, readings_html

if TYPE_CHECKING:
    import pandas
    import polars
    import pyarrow

# A sample as in `TagColumns`: time in ns, number, kind, quality, and the text of a value that does
# not fit a float.
RawSample = tuple[int, float, int, int, str | None]
KINDS = {None: 0, "boolean": 1, "integer": 2, "unsigned": 3, "number": 4, "text": 5}
# Qualities that only the client uses. They are numbered down from 255, so they do not collide with
# a node's.
GAP = 255
DISCONNECTED = 254
WRITE_ONLY = 253
_OWN_QUALITIES = {GAP: "bad:gap", DISCONNECTED: "bad:disconnected", WRITE_ONLY: "bad:write_only"}


def quality_name(number: int) -> str:
    return _OWN_QUALITIES.get(number) or _wire.quality(number)


class ColumnIndex:
    """The tags of a watch and their units, in the order of the indices in its columns."""

    def __init__(self, metadata: Mapping[str, dict[str, Any]]) -> None:
        self.tags = sorted(metadata)
        self.units: list[str] = [metadata[tag]["unit"] for tag in self.tags]


class _Table:
    """A table with one row per sample: tag, time (UTC), value (NaN if bad), unit and quality, plus
    text if any value is not a number.
    """

    def to_pandas(self) -> pandas.DataFrame:
        """Returns a pandas frame with one row per sample. It needs `labkeeper[pandas]`.

        The columns are tag, time (UTC), value (NaN if bad), unit and quality, plus text if any
        value is not a number.

        Examples:
            >>> list(lab.read_all("cryo/*/flow").to_pandas().columns)
            ['tag', 'time', 'value', 'unit', 'quality']
        """
        return self._frames("pandas", "pandas").to_pandas(self)

    def to_arrow(self) -> pyarrow.Table:
        """Returns an Arrow table with the columns of `to_pandas`. It needs `labkeeper[arrow]`.

        Examples:
            >>> lab.read_all("cryo/*/flow").to_arrow().num_rows
            2
        """
        return self._frames("arrow", "pyarrow").to_arrow(self)

    def to_polars(self) -> polars.DataFrame:
        """Returns a Polars frame with the columns of `to_pandas`. It needs `labkeeper[polars]`.

        Examples:
            >>> lab.read_all("cryo/*/flow").to_polars().height
            2
        """
        frame: polars.DataFrame = self._frames("polars", "polars", "pyarrow").to_polars(self)
        return frame

    @staticmethod
    def _frames(extra: str, *packages: str, method: str = "") -> Any:
        try:
            for package in (*packages, "numpy"):
                importlib.import_module(package)
        except ModuleNotFoundError as error:
            message = (
                f"{method or f'to_{extra}'}() needs {error.name}: pip install 'labkeeper[{extra}]'"
            )
            raise ModuleNotFoundError(message, name=error.name) from None
        return importlib.import_module(".frames", __package__)


class Readings(_Table, Mapping[str, Reading]):
    """A mapping from tag to `Reading`."""

    # The arrays that replace the summaries of array tags. A data frame has the summaries.
    _arrays: Mapping[str, Any] = {}
    # The `unsettled` of each reading.
    _unsettled: tuple[str, ...] = ()
    # The `axis` of each reading that has one.
    _axes: Mapping[str, Reading] = {}

    def __init__(self, cells: dict[str, RawSample], about: Mapping[str, dict[str, Any]]) -> None:
        self._cells = cells
        self._metadata = about
        # The same samples in their wire format, if they arrived in one message. This is the fast
        # path to a data frame.
        self._packed: tuple[_wire.Message, ColumnIndex] | None = None

    def __getstate__(self) -> dict[str, Any]:
        return self.__dict__ | {"_packed": None}

    def __getitem__(self, tag: str) -> Reading:
        time_ns, number, kind, quality, text = self._cells[tag]
        time = from_ns(time_ns) if time_ns else None
        value = self._arrays[tag] if tag in self._arrays else _value(number, kind, text)
        return Reading(
            tag,
            value,
            quality=quality_name(quality),
            time=time,
            unsettled=self._unsettled,
            axis=self._axes.get(tag),
            **self._metadata[tag],
        )

    def __contains__(self, tag: object) -> bool:
        return tag in self._cells

    def __iter__(self) -> Iterator[str]:
        return iter(self._cells)

    def __len__(self) -> int:
        return len(self._cells)

    def __array__(self, dtype: Any = None, copy: bool | None = None) -> Any:
        """Gives NumPy the values in the order of the tags. Raises `BadQuality` if one is bad."""
        import numpy as np

        return np.array(list(self.values()), dtype)

    def __repr__(self) -> str:
        lines = [f"\n  {self[tag]}" for tag in list(self)[:50]]
        return (
            f"<{type(self).__name__} of {len(self)} "
            f"tags{''.join(lines)}{' ...' if len(lines) < len(self) else ''}>"
        )

    def _repr_html_(self) -> str:
        return readings_html(self.values(), len(self))

    def _ipython_key_completions_(self) -> list[str]:
        return list(self)


class Update(Readings):
    """The newest reading of each tag that has changed since the previous update.

    The first update, and the first after a change of node, has all tags. `skipped` counts the
    samples that newer ones have replaced since the watch began. `removed` lists the tags that were
    removed from the site. `connected` is false if no node responds, and every tag is then
    "bad:disconnected".
    """

    def __init__(
        self,
        cells: dict[str, RawSample],
        about: Mapping[str, dict[str, Any]],
        skipped: int,
        removed: tuple[str, ...],
        *,
        connected: bool,
    ) -> None:
        super().__init__(cells, about)
        self.skipped = skipped
        self.removed = removed
        self.connected = connected


@dataclass(frozen=True)
class Gap:
    """A period without data for a tag, and its cause."""

    tag: str
    start: datetime
    end: datetime
    reason: str
    why: str


class History(_Table):
    """Recorded samples, ordered by tag and time.

    In a data frame, each of the `gaps` starts with a row of NaN, so that a plot draws no line
    across it. If the rows are intervals, the value is their mean, and there are `min` and `max`
    columns.
    """

    def __init__(
        self,
        stretches: Sequence[_wire.Message],
        *,
        span_ms: tuple[int, int] | None = None,
        has_points: bool = False,
    ) -> None:
        self._tag_histories = stretches
        self._span_ms = span_ms
        self._has_points = has_points
        self.tags: tuple[str, ...] = tuple(
            dict.fromkeys(tag_history.tag for tag_history in self._tag_histories)
        )
        self.gaps = tuple(
            Gap(
                tag_history.tag,
                from_ms(gap.from_unix_ms),
                from_ms(gap.to_unix_ms),
                _wire.enum_name("HistoryGapReason", gap.reason),
                gap.why,
            )
            for tag_history in self._tag_histories
            for gap in tag_history.gaps
        )

    def wide(self, every: Duration) -> pandas.DataFrame:
        """Returns a pandas frame with one column per tag, and one row at each multiple of `every`
        in the queried period.

        A cell has the tag's latest value at that time. It is NaN from a bad sample or the start of
        a gap until the next usable sample. `frame.attrs["units"]` maps each tag to its unit.

        If the samples of an hour have expired and were not all equal, its cells are NaN, with a
        warning. A query with `points` fills the cells with means.

        Args:
            every: The interval between two rows, a whole number of milliseconds.

        Examples:
            >>> list(lab.history("cryo/*/flow", "-1h").wide("10s").columns)
            ['cryo/chiller-1/flow', 'cryo/chiller-2/flow']
        """
        every_ms = seconds(every) * 1e3
        if every_ms < 0.5 or abs(every_ms - round(every_ms)) > 1e-6:
            raise ValueError(
                f"every={every!r}: expected a whole number of milliseconds, and at least one"
            )
        return self._frames("pandas", "pandas", method="wide").to_wide(self, round(every_ms))

    def _repr_html_(self) -> str:
        rows: Counter[str] = Counter()
        for tag_history in self._tag_histories:
            rows[tag_history.tag] += len(tag_history.quality)
        units = {one.tag: one.unit for one in self._tag_histories}
        gaps = Counter(gap.tag for gap in self.gaps)
        period = " to ".join(f"{from_ms(time):%Y-%m-%d %H:%M:%S}" for time in self._span_ms or ())
        cells = ((tag, units[tag], rows[tag], gaps[tag]) for tag in self.tags)
        return _html.table(
            ("tag", "unit", "rows", "gaps"),
            cells,
            len(self.tags),
            f"History from {period} UTC" if period else "History",
        )

    def __len__(self) -> int:
        return sum(len(tag_history.quality) for tag_history in self._tag_histories)

    def __repr__(self) -> str:
        return f"<History of {len(self.tags)} tags: {len(self)} rows, {len(self.gaps)} gaps>"

    def __reduce__(self) -> tuple[Any, ...]:
        return _unpickled, (
            [tag_history.SerializeToString() for tag_history in self._tag_histories],
            self._span_ms,
            self._has_points,
        )


def _unpickled(
    tag_histories: list[bytes], span_ms: tuple[int, int] | None = None, has_points: bool = False
) -> History:
    return History(
        [_wire.pb.TagHistory.FromString(tag_history) for tag_history in tag_histories],
        span_ms=span_ms,
        has_points=has_points,
    )


def _value(number: float, kind: int, text: str | None) -> Value | None:
    if kind == KINDS["number"]:
        return number
    if kind == KINDS["boolean"]:
        return bool(number)
    return int(text or number) if kind in (KINDS["integer"], KINDS["unsigned"]) else text
