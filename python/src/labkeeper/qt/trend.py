"""A time plot of recorded history, continued with live values."""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Iterable
from typing import Any

import numpy as np
import pyqtgraph
from qtpy.QtCore import QTimer
from qtpy.QtWidgets import QWidget

from .._formats._time import Duration, seconds
from ..frames import Array, columns
from ..tables import History
from ._designer import FeedOrParent, qt_property
from ._plot import Plot, drawable
from ._unit_axes import UnitAxes

# One row per pixel of a wide window.
POINTS = 2_000
# Drawing is the expensive part, and a ten-minute plot moves by one pixel in a third of a second.
DRAW_EVERY_MS = 250
# The history is reloaded at this interval, which fills in missed samples. At 20 samples per second,
# 1,200 live samples accumulate.
RELOAD_EVERY_S = 60.0
# The delay after a failed history query or a lost connection. It is long enough for a takeover to
# be recorded.
RELOAD_SOON_S = 5.0
# The limit of live samples per tag if the history is unavailable. It covers five minutes at the
# feed's highest rate.
LIVE_MAX = 6_000


class Trend(Plot, QWidget):
    """Plots the recent history of some tags. Lines break at bad values and gaps, and gaps are
    shaded. `plot` is the pyqtgraph widget.

    Each unit has its own y axis. `axes` has them by unit. The first one is on the left, and the
    others are on the right.

    Args:
        feed: The source of its values. The default is `Feed.default()`. Qt Designer passes the
            parent here.
        tags: A list of tags, or a string with spaces or commas between them.
        span: The length of the time axis.
        parent: The parent widget.
        log: Makes the y axis logarithmic.

    Examples:
        >>> trend = Trend(
        ...     feed, ["vacuum/stand-1/gauge_low", "vacuum/stand-1/gauge_high"], "1h", log=True
        ... )
    """

    tags: str = qt_property(str, "tags")
    span: str = qt_property(str, "span")

    def __init__(
        self,
        feed: FeedOrParent = None,
        tags: str | Iterable[str] = (),
        span: Duration = "10min",
        parent: QWidget | None = None,
        *,
        log: bool = False,
    ) -> None:
        super().__init__(feed, log, parent, pyqtgraph.DateAxisItem())
        self.plot.setMouseEnabled(x=False)
        self.curves: dict[str, Any] = {}
        self._unit_axes = UnitAxes(self.plot.getPlotItem())
        self.shades: list[Any] = []
        self._history: dict[str, Array] = {}
        self._live: dict[str, deque[tuple[float, float]]] = {}
        self._set_span(span)
        self._set_tags(tags)
        self._feed.troubleChanged.connect(self._reload_soon)
        timer = QTimer(self)
        timer.timeout.connect(self._draw)
        timer.start(DRAW_EVERY_MS)

    @property
    def axes(self) -> dict[str, Any]:
        return self._unit_axes.by_unit

    def _set_span(self, span: Duration) -> None:
        self._span_s = seconds(span)
        self._span = str(span)
        self._reload_at = 0.0

    def _set_tags(self, tags: str | Iterable[str]) -> None:
        """A string may name several tags, separated by spaces or commas."""
        names = dict.fromkeys(
            tags.replace(",", " ").split() if isinstance(tags, str) else map(str, tags)
        )
        for tag in self.curves:
            self._feed._resubscribe(tag, "", self._add)
        self._unit_axes.arrange({}, self._log)
        self.curves = self._replace_curves(names)
        self._history = {tag: np.empty((0, 2)) for tag in names}
        self._live = {tag: deque(maxlen=LIVE_MAX) for tag in names}
        self._tags = " ".join(names)
        self._reload_at = 0.0
        for tag in names:
            self._feed.subscribe(tag, self._add, hidden=True)

    def _add(self, tag: str) -> None:
        reading = self._feed.reading(tag)
        live = self._live[tag]
        if (
            reading is not None
            and reading.time
            and not reading.is_bad
            and isinstance(reading.value, int | float)
        ):
            live.append((reading.time.timestamp(), float(reading.value)))
        elif live and not math.isnan(live[-1][1]):
            live.append((live[-1][0], math.nan))

    def _reload_soon(self) -> None:
        self._reload_at = min(self._reload_at, time.monotonic() + RELOAD_SOON_S)

    def _draw(self) -> None:
        if not self.isVisible() or not self.curves:
            return

        lab = self._feed.lab
        tags = list(self.curves)
        span_s = self._span_s
        if time.monotonic() >= self._reload_at:
            self._reload_at = math.inf
            self._feed.ask(
                self,
                lambda: lab.history(tags, f"-{span_s:f}s", points=POINTS),
                lambda result: self._loaded(tags, result),
            )

        now = lab.now().timestamp()
        self.plot.setXRange(now - span_s, now, padding=0)
        readings = {curve: self._feed.reading(tag) for tag, curve in self.curves.items()}
        self._unit_axes.arrange(
            {curve: reading.unit for curve, reading in readings.items() if reading is not None},
            self._log,
        )
        omitted = set()
        for tag, curve in self.curves.items():
            points = np.concatenate([self._history[tag], np.array(self._live[tag]).reshape(-1, 2)])
            if len(points) and not self._feed.problem(tag):
                points = np.vstack([points, (max(now, points[-1, 0]), points[-1, 1])])

            values, has_omitted = drawable(points[:, 1], self._log)
            if has_omitted:
                omitted.add(tag)

            # The curve is drawn as steps, because the history has a sample only where the value
            # changed.
            curve.setData(
                np.repeat(points[:, 0], 2)[1:], np.repeat(values, 2)[:-1], connect="finite"
            )
        self._show_legend(omitted)

    def _loaded(self, tags: list[str], history: History | Exception) -> None:
        if tags != list(self.curves):
            return

        self.status.setVisible(isinstance(history, Exception))
        self._reload_at = time.monotonic() + RELOAD_EVERY_S
        if isinstance(history, Exception):
            self.status.complain(history)
            self._reload_soon()
            return

        table = columns(history)
        # Both the minimum and the maximum of each interval are drawn, so that no spike is averaged
        # away.
        values = np.column_stack(
            [table[name] for name in (("min", "max") if "min" in table else ("value",))]
        )
        for code, tag in enumerate(table["tag"].categories):
            rows = table["tag"].codes == code
            times = table["time"][rows].astype("i8") / 1e3
            self._history[tag] = np.column_stack(
                [np.repeat(times, values.shape[1]), values[rows].ravel()]
            )
            while len(times) and self._live[tag] and self._live[tag][0][0] < times[-1]:
                self._live[tag].popleft()

        for shade in self.shades:
            self.plot.removeItem(shade)

        spans = {
            (gap.start.timestamp(), gap.end.timestamp())
            for gap in history.gaps
            if gap.reason != "not_here"
        }
        self.shades = [
            pyqtgraph.LinearRegionItem(
                span, movable=False, brush=(128, 128, 128, 40), pen=(0, 0, 0, 0)
            )
            for span in spans
        ]
        for shade in self.shades:
            self.plot.addItem(shade, ignoreBounds=True)
