"""A list of the alarms that are not normal, with controls to acknowledge them."""

from __future__ import annotations

from qtpy.QtGui import QColor
from qtpy.QtWidgets import (
    QGridLayout,
    QHeaderView,
    QLineEdit,
    QPushButton,
    QTreeWidget,
    QTreeWidgetItem,
    QWidget,
)

from ..types import Alarm, _format_number
from ._designer import FeedOrParent, feed_and_parent, qt_property
from ._label import GREY, MessageLabel, as_tip

# The polling interval is half a second, because an operator expects to see an alarm within one
# second.
POLL_EVERY_MS = 500
# The background and text colour of each priority. The priority is also written out, so no
# information depends on colour vision.
COLOURS = {
    "critical": ("#c62828", "white"),
    "high": ("#f07c1e", "black"),
    "medium": ("#f2c230", "black"),
    "low": ("#6fb1e8", "black"),
}
# The opacity, out of 255, of the row of an alarm that needs an acknowledgement. Text stays legible
# in light and dark themes.
ROW_ALPHA = 45
_SILENCED = {"shelved": "shelved", "suppressed": "suppressed", "out_of_service": "out of service"}


class AlarmList(QWidget):
    """Lists alarms, most urgent first. The list is disabled while no node responds.

    An active alarm has the colour of its priority. An unacknowledged alarm is bold.

    Args:
        feed: The source of its values. The default is `Feed.default()`. Qt Designer passes the
            parent here.
        prefix: Lists only the alarms whose name begins with this text.
        parent: The parent widget.

    Examples:
        >>> alarms = AlarmList(feed, "cryo/")
    """

    prefix: str = qt_property(str, "prefix")

    def __init__(
        self, feed: FeedOrParent = None, prefix: str = "", parent: QWidget | None = None
    ) -> None:
        feed, parent = feed_and_parent(feed, parent)
        super().__init__(parent)
        self._feed = feed
        self._prefix = prefix
        self.alarms: list[Alarm] = []
        self.table = QTreeWidget()
        self.comment = QLineEdit()
        self.button = QPushButton("Acknowledge")
        self.status = MessageLabel()
        self.table.setHeaderLabels(["Priority", "Alarm", "State", "Since", "Message", "What to do"])
        self.table.setRootIsDecorated(False)
        self.table.setUniformRowHeights(True)
        self.table.header().setSectionResizeMode(QHeaderView.ResizeMode.ResizeToContents)
        self.table.header().setMinimumSectionSize(self.fontMetrics().horizontalAdvance("0" * 10))
        self.table.setEnabled(False)
        self.table.itemSelectionChanged.connect(self._enable)
        self.comment.setPlaceholderText("Comment")
        self.button.clicked.connect(self._acknowledge)
        self.reset_button = QPushButton("Reset")
        self.reset_button.clicked.connect(self._reset)
        self.status.setWordWrap(True)
        self.status.say("connecting", GREY)
        grid = QGridLayout(self)
        grid.setContentsMargins(0, 0, 0, 0)
        grid.addWidget(self.table, 0, 0, 1, 3)
        grid.addWidget(self.comment, 1, 0)
        grid.addWidget(self.button, 1, 1)
        grid.addWidget(self.reset_button, 1, 2)
        grid.addWidget(self.status, 2, 0, 1, 3)
        self._enable()
        feed.troubleChanged.connect(self._connection_changed)
        feed.poll(self, POLL_EVERY_MS, feed.lab.alarms, self._show)

    def _selected(self) -> Alarm | None:
        return next(
            (
                self.alarms[self.table.indexOfTopLevelItem(row)]
                for row in self.table.selectedItems()
            ),
            None,
        )

    def _enable(self) -> None:
        alarm = self._selected()
        self.button.setEnabled(
            self.table.isEnabled() and alarm is not None and not alarm.acknowledged
        )
        self.reset_button.setEnabled(
            self.table.isEnabled() and alarm is not None and alarm.state == "latched"
        )

    def _connection_changed(self, trouble: str) -> None:
        """Marks the list as outdated at once. The query in progress fails only after the lab's
        timeout.
        """
        if trouble:
            self._show(ConnectionError(trouble))

    def _show(self, result: list[Alarm] | Exception) -> None:
        if isinstance(result, Exception):
            self.status.complain(result)
        else:
            alarms = [alarm for alarm in result if alarm.name.startswith(self._prefix)]
            if alarms != self.alarms or not self.table.isEnabled():
                self._fill(alarms)
        self.table.setEnabled(not isinstance(result, Exception))
        self._enable()

    def _fill(self, alarms: list[Alarm]) -> None:
        """Refills the list. The selection follows its occurrence, so an operator never acknowledges
        an alarm that moved into its row.
        """
        selected = self._selected()
        scrolled = self.table.verticalScrollBar().value()
        self.table.clearSelection()
        self.table.clear()
        self.alarms = alarms
        for alarm in alarms:
            row = _row(alarm)
            self.table.addTopLevelItem(row)
            if selected and (selected.name, selected.occurrence) == (alarm.name, alarm.occurrence):
                self.table.setCurrentItem(row)

        self.table.verticalScrollBar().setValue(scrolled)
        empty = (
            f"no alarms whose names start with {self._prefix!r}" if self._prefix else "no alarms"
        )
        self.status.say("" if alarms else empty, GREY)

    def _acknowledge(self) -> None:
        alarm = self._selected()
        comment = self.comment.text()
        if alarm:
            self._feed.do(self, lambda: alarm.acknowledge(comment), self._done)

    def _reset(self) -> None:
        alarm = self._selected()
        comment = self.comment.text()
        if alarm:
            self._feed.do(self, lambda: alarm.reset(comment), self._done)

    def _done(self, result: Alarm | Exception) -> None:
        if isinstance(result, Exception):
            self.status.complain(result)
        else:
            self.comment.clear()
            self.status.say("")


def message(alarm: Alarm) -> str:
    """Describes the alarm's cause. The site's text is in the present tense, also after the
    condition has ended.
    """
    value = (
        _format_number(alarm.value, ".5g")
        if isinstance(alarm.value, float)
        else ""
        if alarm.value is None
        else str(alarm.value).lower()
    )
    text = alarm.text or (value and f"Last reported: {value} {alarm.unit}".rstrip())
    return text if alarm.active else f"Ended: {alarm.text}" if alarm.text else "Ended"


def advice(alarm: Alarm) -> str:
    """Returns the advice for the operator. The configured guidance applies only while the condition
    is active.
    """
    if alarm.state in _SILENCED:
        return f"Nothing while the alarm is {_SILENCED[alarm.state]}."
    if alarm.state == "latched_unacknowledged":
        return "Acknowledge the alarm, then reset it."
    if alarm.state == "latched":
        return "Reset the alarm."
    if not alarm.active:
        return "Acknowledge the alarm."
    if alarm.chattering:
        return f"{alarm.guidance} The condition keeps changing, and may have ended.".lstrip()
    return alarm.guidance or (
        "Find the cause." if alarm.acknowledged else "Find the cause, and acknowledge the alarm."
    )


def _row(alarm: Alarm) -> QTreeWidgetItem:
    since = f"{alarm.raised.astimezone():%Y-%m-%d %H:%M:%S}" if alarm.raised else ""
    row = QTreeWidgetItem(
        [
            alarm.priority,
            alarm.name,
            alarm.state.replace("_", " "),
            since,
            message(alarm),
            advice(alarm),
        ]
    )
    is_silenced = alarm.state in _SILENCED
    colours = COLOURS.get(alarm.priority) if alarm.active and not is_silenced else None
    font = row.font(0)
    font.setBold(not alarm.acknowledged and not is_silenced)

    for column in range(row.columnCount()):
        if column <= 2:
            row.setFont(column, font)

        row.setToolTip(column, as_tip(f"{message(alarm)}\n{advice(alarm)}"))
        if colours is None:
            row.setForeground(column, QColor(GREY))
        elif column == 0:
            row.setBackground(column, QColor(colours[0]))
            row.setForeground(column, QColor(colours[1]))
        elif not alarm.acknowledged:
            tint = QColor(colours[0])
            tint.setAlpha(ROW_ALPHA)
            row.setBackground(column, tint)
    return row
