"""The base of the plots: a pyqtgraph widget with a linear or logarithmic y axis, and a legend below
it.
"""

from __future__ import annotations

import html
import math
from collections.abc import Container, Iterable
from typing import Any

import numpy as np
import pyqtgraph
from qtpy.QtCore import Qt
from qtpy.QtWidgets import QLabel, QVBoxLayout, QWidget

from ..frames import Array
from ._designer import FeedOrParent, feed_and_parent, qt_property
from ._label import GREY, MessageLabel

# The Okabe-Ito palette, which is distinguishable with any type of colour vision.
COLOURS = ("#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9")
OMITTED_NOTE = "values \N{LESS-THAN OR EQUAL TO} 0 not shown"


class Plot(QWidget):
    """`plot` is the pyqtgraph widget. A click on an entry of the `legend` hides or shows its curve.
    `status` shows a failed query.
    """

    log: bool = qt_property(bool, "log")

    def __init__(
        self, feed: FeedOrParent, log: bool, parent: QWidget | None, x_axis: Any = None
    ) -> None:
        feed, parent = feed_and_parent(feed, parent)
        super().__init__(parent)
        self._feed = feed
        self._curves: dict[str, Any] = {}
        self._omitted: Container[str] = ()
        axes = {"left": ValueAxis("left"), "bottom": x_axis or pyqtgraph.AxisItem("bottom")}
        self.plot: Any = pyqtgraph.PlotWidget(
            axisItems=axes, background=self.palette().base().color()
        )
        self.plot.showGrid(x=True, y=True, alpha=0.15)
        self.plot.getPlotItem().setContentsMargins(4, 10, 12, 4)
        for axis in axes.values():
            axis.setTextPen(self.palette().text().color())
            axis.enableAutoSIPrefix(False)

        self.legend = QLabel()
        self.status = MessageLabel()
        self.legend.setTextFormat(Qt.TextFormat.RichText)
        self.legend.setWordWrap(True)
        self.legend.linkActivated.connect(self._toggle)
        self.status.setWordWrap(True)
        self.status.hide()
        column = QVBoxLayout(self)
        column.setContentsMargins(0, 0, 0, 0)
        column.addWidget(self.plot, 1)
        column.addWidget(self.legend)
        column.addWidget(self.status)
        self._set_log(log)

    def _set_log(self, log: bool) -> None:
        self._log = log
        self.plot.setLogMode(y=log)

    def _replace_curves(self, tags: Iterable[str]) -> dict[str, Any]:
        for curve in self._curves.values():
            self.plot.removeItem(curve)
        self._curves = {
            tag: self.plot.plot(name=tag, pen=COLOURS[n % len(COLOURS)], connect="finite")
            for n, tag in enumerate(tags)
        }
        self._show_legend(())
        return self._curves

    def _toggle(self, tag: str) -> None:
        self._curves[tag].setVisible(not self._curves[tag].isVisible())
        self._show_legend(self._omitted)

    def _note(self, tag: str) -> str:
        reading = self._feed.reading(tag)
        return self._feed.problem(tag) or (reading.unit if reading is not None else "")

    def _show_legend(self, omitted: Container[str]) -> None:
        """Shows each tag with its unit, or with the reason why it has no good value. The tags in
        `omitted` also get a note.
        """
        self._omitted = omitted
        devices = {tag.rpartition("/")[0] for tag in self._curves}
        shared = devices.pop() if len(devices) == 1 and len(self._curves) > 1 else ""
        self.legend.setToolTip(shared)
        entries = []
        for tag, curve in self._curves.items():
            notes = (self._note(tag), OMITTED_NOTE if tag in omitted else "")
            name = tag.removeprefix(f"{shared}/")
            note = ", ".join(filter(None, notes))
            text = html.escape(f"{name} ({note})" if note else name)
            colour = pyqtgraph.mkPen(curve.opts["pen"]).color().name()
            style = (
                "text-decoration: none; color: "
                f"{self.palette().text().color().name() if curve.isVisible() else GREY}"
            )
            symbol = "\N{BLACK SQUARE}" if curve.isVisible() else "\N{WHITE SQUARE}"
            entries.append(
                f'<a href="{tag}" style="{style}"><nobr><span style="color: '
                f'{colour}">{symbol}</span> {text}</nobr></a>'
            )
        self.legend.setText(" &nbsp; ".join(entries) or "(no tag)")


class ValueAxis(pyqtgraph.AxisItem):  # type: ignore[misc]
    """An axis with readable logarithmic ticks. The ticks of pyqtgraph overlap on a wide range, and
    are missing on a narrow one.
    """

    def logTickValues(
        self, low: float, high: float, size: float, stdTicks: object
    ) -> list[tuple[float | None, list[float]]]:
        return [(None, log_ticks(low, high))]

    def logTickStrings(self, values: list[float], scale: float, spacing: float | None) -> list[str]:
        return [f"{10**value:.6g}" for value in values]


def log_ticks(low: float, high: float) -> list[float]:
    """Returns about three to ten round positions on a logarithmic axis. All numbers are exponents
    of ten.
    """
    # Zooming out can exceed the range of a float.
    low = max(low, -300)
    high = min(high, 300)
    if high - low < 1e-9:
        return []
    if high - low < 1:
        width = 10**high - 10**low
        power = 10 ** math.floor(math.log10(width / 3))
        step = next(
            power * factor for factor in (5, 2, 1) if power * factor <= width / 3 or factor == 1
        )
        return [
            math.log10(n * step)
            for n in range(math.ceil(10**low / step), math.floor(10**high / step) + 1)
        ]

    factors = (1, 2, 5) if high - low < 3 else (1,)
    decades = range(math.floor(low), math.ceil(high) + 1, math.ceil((high - low) / 10))
    return [
        tick
        for decade in decades
        for factor in factors
        if low <= (tick := decade + math.log10(factor)) <= high
    ]


def drawable(values: Array, log: bool) -> tuple[Array, bool]:
    """Replaces the values that a logarithmic axis cannot show with NaN, which breaks the line. Also
    returns whether there were any.
    """
    if not log:
        return values, False
    is_omitted = values <= 0
    return np.where(is_omitted, np.nan, values), bool(is_omitted.any())
