"""The alarms that have something to say, and the means to acknowledge them."""

from __future__ import annotations

from qtpy.QtGui import QColor
from qtpy.QtWidgets import QGridLayout, QHeaderView, QLineEdit, QPushButton, QTreeWidget, QTreeWidgetItem, QWidget

from ..types import Alarm
from ._note import GREY, RED, Note, as_tip
from .feed import Feed

# Half of the second within which an operator expects an alarm.
ASK_EVERY_MS = 500


class AlarmList(QWidget):
    """The most urgent first, unacknowledged ones bold; only those whose name begins with `prefix`. Grey while no node answers."""

    def __init__(self, feed: Feed, prefix: str = "", parent: QWidget | None = None) -> None:
        super().__init__(parent)
        self._feed, self._prefix = feed, prefix
        self.alarms: list[Alarm] = []
        self.table, self.comment, self.button, self.status = QTreeWidget(), QLineEdit(), QPushButton("Acknowledge"), Note()
        self.table.setHeaderLabels(["Priority", "Alarm", "State", "Since", "What to do"])
        self.table.setRootIsDecorated(False)
        self.table.setUniformRowHeights(True)
        self.table.header().setSectionResizeMode(QHeaderView.ResizeMode.ResizeToContents)
        self.table.setEnabled(False)
        self.table.itemSelectionChanged.connect(self._enable)
        self.comment.setPlaceholderText("Comment")
        self.button.clicked.connect(self._acknowledge)
        self.status.setWordWrap(True)
        self.status.say("connecting", GREY)
        grid = QGridLayout(self)
        grid.setContentsMargins(0, 0, 0, 0)
        grid.addWidget(self.table, 0, 0, 1, 2)
        grid.addWidget(self.comment, 1, 0)
        grid.addWidget(self.button, 1, 1)
        grid.addWidget(self.status, 2, 0, 1, 2)
        self._enable()
        feed.poll(self, ASK_EVERY_MS, feed.lab.alarms, self._show)

    def _chosen(self) -> Alarm | None:
        return next((self.alarms[self.table.indexOfTopLevelItem(row)] for row in self.table.selectedItems()), None)

    def _enable(self) -> None:
        alarm = self._chosen()
        self.button.setEnabled(self.table.isEnabled() and alarm is not None and not alarm.acknowledged)

    def _show(self, told: list[Alarm] | Exception) -> None:
        if isinstance(told, Exception):
            self.status.complain(told)
        else:
            alarms = [alarm for alarm in told if alarm.name.startswith(self._prefix)]
            if alarms != self.alarms or not self.table.isEnabled():
                self._fill(alarms)
        self.table.setEnabled(not isinstance(told, Exception))
        self._enable()

    def _fill(self, alarms: list[Alarm]) -> None:
        """The choice stays with its occurrence, wherever that moves: nobody acknowledges what slid under the pointer."""
        chosen, scrolled = self._chosen(), self.table.verticalScrollBar().value()
        self.table.clearSelection()
        self.table.clear()
        self.alarms = alarms
        for alarm in alarms:
            since = f"{alarm.raised.astimezone():%Y-%m-%d %H:%M:%S}" if alarm.raised else ""
            row = QTreeWidgetItem(
                self.table, [alarm.priority, alarm.name, alarm.state.replace("_", " "), since, alarm.guidance or alarm.text]
            )
            font = row.font(0)
            font.setBold(not alarm.acknowledged)
            for column in range(row.columnCount()):
                row.setFont(column, font)
                row.setToolTip(column, as_tip(alarm.text))
            if alarm.active and alarm.priority in ("critical", "high"):
                row.setForeground(0, QColor(RED))
            if chosen and (chosen.name, chosen.occurrence) == (alarm.name, alarm.occurrence):
                self.table.setCurrentItem(row)
        self.table.verticalScrollBar().setValue(scrolled)
        self.status.say("" if alarms else "no alarms", GREY)

    def _acknowledge(self) -> None:
        alarm, comment = self._chosen(), self.comment.text()
        if alarm:
            self._feed.do(self, lambda: alarm.acknowledge(comment), self._acknowledged)

    def _acknowledged(self, told: Alarm | Exception) -> None:
        if isinstance(told, Exception):
            self.status.complain(told)
        else:
            self.comment.clear()
