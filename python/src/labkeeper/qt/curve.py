"""A plot of an array tag, such as a spectrum or an oscilloscope trace.

    the tag's summary changes ─► worker thread: fetch the array, reduce it to a few thousand points ─► GUI thread: draw

Each curve has its own worker, which runs one job at a time. Changes that arrive during a job result
in one more job.
"""  # noqa: E501

from __future__ import annotations

import html
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import numpy as np
from qtpy.QtCore import QTimer, Signal
from qtpy.QtWidgets import QWidget

from .._client._sync import Lab
from ..errors import LabError
from ..frames import Array
from ._designer import FeedOrParent, qt_property
from ._label import GREY
from ._plot import COLOURS, Plot, drawable

# Longer arrays are drawn as the minimum and maximum of this many intervals. That is about one
# interval per pixel of a wide window.
INTERVALS = 2_000
# The delay before a failed transfer is repeated. A takeover takes about as long.
RETRY_AFTER_MS = 2_000

Range = tuple[float, float]


@dataclass(frozen=True)
class _Data:
    x: Array
    y: Array
    x_label: str


class Curve(Plot):
    """Plots the latest array of a tag against its x tag, or against the index. The curve is grey
    while the tag is not good.

    A tag that is read only on request does not become stale. Its legend shows the time of the
    measurement.

    `x_values` and `y_values` are the complete arrays. `updated` is emitted after each redraw.

    Args:
        feed: The source of its values. The default is `Feed.default()`. Qt Designer passes the
            parent here.
        tag: An array tag with one dimension.
        parent: The parent widget.
        log: Makes the y axis logarithmic.

    Examples:
        >>> curve = Curve(feed, "hall/spec/spectrum", log=True)
    """

    updated = Signal()
    tag: str = qt_property(str, "tag")

    def __init__(
        self,
        feed: FeedOrParent = None,
        tag: str = "",
        parent: QWidget | None = None,
        *,
        log: bool = False,
    ) -> None:
        super().__init__(feed, log, parent)
        self._tag = ""
        self._worker = ThreadPoolExecutor(1, "labkeeper curve")
        self._data: _Data | None = None
        # The summary of the array that was last requested.
        self._summary: object = None
        self._is_busy = self._wants_array = self._wants_measure = self._wants_redraw = False
        self._retry = QTimer(self)
        self._retry.setSingleShot(True)
        self._retry.timeout.connect(self._fetch_again)
        self.plot.sigXRangeChanged.connect(self._range_changed)
        self._drawn_range: Range | None = None
        self._set_tag(tag)

    @property
    def x_values(self) -> Array:
        return self._data.x if self._data else np.empty(0)

    @property
    def y_values(self) -> Array:
        return self._data.y if self._data else np.empty(0)

    def measure(self) -> None:
        """Has the device read the array and its x values. It returns at once. A tag without `poll`
        is read only on such a request.

        Examples:
            >>> curve = Curve(feed, "hall/spec/spectrum")
            >>> curve.measure()
        """
        self._wants_measure = True
        self._start_job()

    def _set_tag(self, tag: str) -> None:
        tag = str(tag)  # A tag object has no truth value.
        self._feed._resubscribe(self._tag, tag, self._show)
        self._tag = tag
        self._data = None
        self._summary = None
        self._replace_curves([tag] if tag else [])
        self._show(tag)

    def _set_log(self, log: bool) -> None:
        super()._set_log(log)
        if self._curves:
            self._wants_redraw = True
            self._start_job()

    def _show(self, tag: str) -> None:
        reading = self._feed.reading(tag)
        self._show_quality()
        self._show_legend(self._omitted)
        if reading is None or reading.is_bad:
            self._summary = None
        elif reading.value != self._summary:
            self._summary = reading.value
            self._fetch_again()

    def _problem(self) -> str:
        """Age alone is no problem of a requested measurement. Any other cause of staleness comes
        with an explanation.
        """
        reading = self._feed.reading(self._tag)
        is_only_old = (
            reading is not None
            and reading.is_on_request
            and reading.quality == "uncertain:stale"
            and not reading.why
        )
        return "" if is_only_old else self._feed.problem(self._tag)

    def _note(self, tag: str) -> str:
        reading = self._feed.reading(tag)
        if reading is None or reading.time is None or not reading.is_on_request or self._problem():
            return super()._note(tag)
        return (
            f"{reading.unit}, measured {reading.time.astimezone():%Y-%m-%d %H:%M:%S}".removeprefix(
                ", "
            )
        )

    def _show_quality(self) -> None:
        for curve in self._curves.values():
            curve.setPen(GREY if self._problem() or not self.status.isHidden() else COLOURS[0])

    def _fetch_again(self) -> None:
        self._wants_array = not self._problem()
        self._start_job()

    def _visible_range(self) -> Range | None:
        view = self.plot.getViewBox()
        return None if view.autoRangeEnabled()[0] else tuple(view.viewRange()[0])

    def _range_changed(self) -> None:
        if self._visible_range() != self._drawn_range:
            self._wants_redraw = True
            self._start_job()

    def _start_job(self) -> None:
        measure = self._wants_measure
        fetch = self._wants_array or self._wants_measure
        if self._is_busy or not self._tag or not (fetch or (self._wants_redraw and self._data)):
            return

        self._is_busy = True
        self._wants_array = False
        self._wants_measure = False
        self._wants_redraw = False
        self._drawn_range = visible = self._visible_range()
        lab = self._feed.lab
        tag = self._tag
        log = self._log
        known = self._data

        def job() -> tuple[_Data, Array, Array, bool]:
            data = _fetch(lab, tag, measure) if fetch or known is None else known
            y, has_omitted = drawable(data.y.astype(float), log)
            return data, *reduce(data.x, y, visible), has_omitted

        self._feed._submit(self._worker, self, job, lambda result: self._job_done(tag, result))

    def _job_done(self, tag: str, result: tuple[_Data, Array, Array, bool] | Exception) -> None:
        self._is_busy = False
        if tag == self._tag:
            # A redraw of the old array must not hide the error of the transfer that should have
            # replaced it.
            if isinstance(result, Exception) or result[0] is not self._data:
                self.status.setVisible(isinstance(result, Exception))

            self._show_quality()
            if isinstance(result, Exception):
                self.status.complain(result)
                if isinstance(result, LabError):
                    self._retry.start(RETRY_AFTER_MS)
            else:
                self._data, x, y, has_omitted = result
                self._curves[tag].setData(x, y, connect="finite")
                self.plot.setLabel("bottom", html.escape(self._data.x_label))
                self._show_legend([tag] if has_omitted else [])
                self.updated.emit()
        self._start_job()


def _fetch(lab: Lab, tag: str, measure: bool) -> _Data:
    reading = lab.measure(tag) if measure else lab.array(tag)
    y = reading.to_numpy()
    if y.ndim != 1:
        raise ValueError(f"{tag} has the shape {y.shape}, but a curve needs one dimension")
    if not reading.x:
        return _Data(np.arange(len(y)), y, "index")

    axis = lab.measure(reading.x) if measure else lab.array(reading.x)
    if axis.value is None or axis.to_numpy().shape != y.shape:
        # The x tag may be read only on request, or less often than the curve.
        axis = lab.measure(reading.x)
    x = axis.to_numpy()
    name = reading.x.rpartition("/")[2]
    if x.shape != y.shape:
        raise ValueError(f"{tag} has {y.size} values, but {reading.x} has {x.size}")
    return _Data(x, y, f"{name} ({axis.unit})" if axis.unit else name)


def reduce(x: Array, y: Array, visible: Range | None = None) -> tuple[Array, Array]:
    """Returns at most `2 * INTERVALS` points of the visible part of a curve. The extremes of each
    interval are kept, so no peak is lost.
    """
    if visible is not None and len(y) > 2 * INTERVALS:
        inside = np.flatnonzero((x >= visible[0]) & (x <= visible[1]))
        if len(inside):
            # One more point on each side continues the line to the edge of the plot.
            part = slice(max(inside[0] - 1, 0), inside[-1] + 2)
            x = x[part]
            y = y[part]
    if len(y) <= 2 * INTERVALS:
        return x.astype(float), y

    starts = np.linspace(0, len(y), INTERVALS, endpoint=False).astype(int)
    y = np.where(np.isfinite(y), y, np.nan)
    extremes = np.column_stack([np.fmin.reduceat(y, starts), np.fmax.reduceat(y, starts)])
    return np.repeat(x[starts].astype(float), 2), extremes.ravel()
