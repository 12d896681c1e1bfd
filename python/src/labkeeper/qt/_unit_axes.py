"""Gives the curves of each unit their own y axis. Each further unit gets a view that overlays the
plot's own, and shares its x axis.
"""

from __future__ import annotations

import html
from typing import Any

import pyqtgraph

from ._plot import ValueAxis

# The cell of the first added axis in the layout of a `PlotItem`. Its own right axis is in the
# column before it.
_ROW = 2
_FIRST_COLUMN = 3


class UnitAxes:
    def __init__(self, plot_item: Any) -> None:
        self._item = plot_item
        self.by_unit: dict[str, Any] = {}
        self._views: dict[str, Any] = {}
        self._units: dict[Any, str] = {}
        self._log = False
        plot_item.getViewBox().sigResized.connect(self._align)

    def arrange(self, units: dict[Any, str], log: bool) -> None:
        """Moves each curve to the axis of its unit. A curve that is not listed stays on the left
        axis.
        """
        if (units, log) == (self._units, self._log):
            return

        self._remove_added_axes()
        self._units = units
        self._log = log
        left = self._item.getAxis("left")
        left.showLabel(False)

        for number, unit in enumerate(dict.fromkeys(units.values())):
            curves = [curve for curve in units if units[curve] == unit]
            axis = self.by_unit[unit] = self._add_axis(unit, curves, left) if number else left

            # The label has the colour of a curve that is alone on its axis.
            pen = (
                pyqtgraph.mkPen(curves[0].opts["pen"])
                if len(curves) == 1 and len(units) > 1
                else left.textPen()
            )
            axis.setLabel(
                f'<span style="color: {pen.color().name()}">{html.escape(unit)}</span>'
                if unit
                else None
            )
        self._align()

    def _add_axis(self, unit: str, curves: list[Any], left: Any) -> Any:
        axis = ValueAxis("right")
        view = pyqtgraph.ViewBox(enableMenu=False)
        axis.setTextPen(left.textPen())
        axis.enableAutoSIPrefix(False)
        self._item.layout.addItem(axis, _ROW, _FIRST_COLUMN + len(self._views))
        self._item.scene().addItem(view)

        # The plot's own view keeps the mouse. The other units are zoomed at their axes.
        view.setZValue(self._item.getViewBox().zValue() - 1)
        view.setMouseEnabled(x=False)
        view.setXLink(self._item.getViewBox())
        axis.linkToView(view)
        axis.setLogMode(self._log)
        for curve in curves:
            self._item.removeItem(curve)
            curve.setLogMode(False, self._log)
            view.addItem(curve)

        self._views[unit] = view
        return axis

    def _remove_added_axes(self) -> None:
        for unit, view in self._views.items():
            for curve in list(view.addedItems):
                view.removeItem(curve)
                self._item.addItem(curve)
            view.setXLink(None)
            self._item.layout.removeItem(self.by_unit[unit])
            for item in (view, self.by_unit[unit]):
                self._item.scene().removeItem(item)
        self._views = {}
        self.by_unit = {}

    def _align(self) -> None:
        own = self._item.getViewBox()
        for view in self._views.values():
            view.setGeometry(own.sceneBoundingRect())
            view.linkedViewChanged(own, view.XAxis)
