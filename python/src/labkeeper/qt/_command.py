"""The base of all widgets that send commands. It sends a command, follows it, and shows its state.

_send ─► selection or confirmation needed? ─ yes ─► ConfirmDialog ─ cancelled ─► idle
                  │ no                                   │ confirmed
                  └─► committed ◄────────────────────────┘
                          └─► polled until it is verified or has failed ─► finished
"""

from __future__ import annotations

from qtpy.QtCore import Qt, Signal
from qtpy.QtGui import QKeyEvent, QMouseEvent
from qtpy.QtWidgets import QGridLayout, QHBoxLayout, QWidget

from .._client._sync import execute_plan
from .._plans._selection import Selection, select_if_required
from ..errors import LabError, StillGoing
from ..types import Outcome, Reading, Value
from ._confirm import ConfirmDialog
from ._designer import FeedOrParent, feed_and_parent, qt_property
from ._label import GREY, RED, MessageLabel, value_text

# The polling interval for a command in progress. It is short enough to look immediate to a user.
FOLLOW_EVERY_MS = 200
_STATES = {"committed": "requested", "dispatched": "requested"}
_FAILED_STATES = ("failed", "verify_failed", "expired", "unknown")


class CommandWidget(QWidget):
    """A control for one tag, followed by the label `status`. `finished` emits the `Outcome` of each
    command from this widget.

    `dialog` is the open confirmation dialog, or `None`.
    """

    finished = Signal(object)
    tag: str = qt_property(str, "tag")
    reason: str = qt_property(str, "reason")
    confirm: bool = qt_property(bool, "confirm")

    def __init__(
        self, feed: FeedOrParent, reason: str, confirm: bool, parent: QWidget | None
    ) -> None:
        feed, parent = feed_and_parent(feed, parent)
        super().__init__(parent)
        self._feed = feed
        self._tag = ""
        self._reason = reason
        self._confirm = confirm
        # Counts the sent commands, so that a late response to an earlier one is ignored.
        self._sequence = 0
        # The state of the command in progress; empty if there is none.
        self._progress = ""
        self._error: Exception | None = None
        self._revision_min = 0
        self.dialog: ConfirmDialog | None = None
        self.status = MessageLabel()
        self.status.setWordWrap(True)
        # An explicit minimum keeps a long message from widening the whole screen.
        self.status.setMinimumWidth(self.fontMetrics().horizontalAdvance("(disconnected)"))
        self._is_status_below = False
        self._controls = QHBoxLayout()
        self._grid = QGridLayout(self)
        self._grid.setContentsMargins(0, 0, 0, 0)
        self._grid.setVerticalSpacing(2)
        self._controls.setSpacing(6)
        self._grid.addLayout(self._controls, 0, 0)
        self._grid.addWidget(self.status, 0, 1)
        self._grid.setColumnStretch(1, 1)

    def keyPressEvent(self, event: QKeyEvent) -> None:
        if event.key() == Qt.Key.Key_Escape and self._error:
            self._show_error(None)
        else:
            super().keyPressEvent(event)

    def mousePressEvent(self, event: QMouseEvent) -> None:
        self._show_error(None)
        super().mousePressEvent(event)

    def _show_control(self, reading: Reading | None) -> None:
        """Updates the subclass's own control."""
        raise NotImplementedError

    def _command(self, tag: str, value: Value | None, unit: str, key: str | None) -> Outcome:
        """Commits the command. It runs in a worker thread."""
        return self._feed.lab.set(tag, value, unit=unit, reason=self._reason, key=key)

    def _question(self, reading: Reading, value: Value | None) -> str:
        return (
            f"Set {reading.tag} to {self._describe(reading, value)} {reading.unit}".rstrip() + "?"
        )

    def _describe(self, reading: Reading, value: Value | None) -> str:
        return value_text(reading, value, ".15g")

    def _idle_status(self, reading: Reading) -> tuple[str, str]:
        """Returns the text and colour of the status while this widget has no command in
        progress.
        """
        state = reading.setpoint.state if reading.setpoint else ""
        if reading.ramp and reading.ramp.state != "done":
            return reading.ramp.state, ""
        if reading.setpoint and (lost := reading.setpoint.lost):
            return f"lost: device has {self._describe(reading, lost.actual)}", RED
        return state_text(
            state
        ), RED if state in _FAILED_STATES else GREY if state == "verified" else ""

    def _show_command(self, command: Outcome) -> None:
        """Shows the state of a command in progress."""
        self._show_progress(
            command.ramp.state
            if command.ramp and command.ramp.state != "done"
            else state_text(command.state)
        )

    def _hint(self) -> str:
        """Returns a text that takes precedence over the state of a command."""
        return ""

    def _add_control(self, *widgets: QWidget) -> None:
        for widget in widgets:
            self._controls.addWidget(widget)

    def _set_tag(self, tag: str) -> None:
        tag = str(tag)  # A tag object has no truth value.
        self._feed._resubscribe(self._tag, tag, self._show)
        self._abandon_command()
        self._tag = tag
        self._error = None
        self._revision_min = 0
        self.setAccessibleName(tag)
        self._show()

    def _show(self, _tag: str = "") -> None:
        reading = self._feed.reading(self._tag)
        problem = self._feed.problem(self._tag)
        if reading is not None and reading.access == "write" and not self._feed.trouble:
            problem = ""  # A write-only tag has no quality.

        self._show_control(reading)
        text = ""
        colour = GREY
        tip = reading.why if reading is not None else ""
        if self._error:
            message = self._error.message if isinstance(self._error, LabError) else str(self._error)
            text = message.removeprefix(f"{self._tag}: ").replace(
                self._tag, self._tag.rpartition("/")[2]
            )
            colour = RED
            tip = str(self._error)
        elif hint := self._hint():
            text = hint
        elif self._progress:
            text = self._progress
            colour = ""
        elif reading is not None and not problem:
            if self._is_behind(reading):
                return
            text, colour = self._idle_status(reading)
            tip = f"set by {reading.setpoint.actor}" if reading.setpoint else ""

        self.status.say(
            text if problem in text else f"{text} ({problem})" if text else problem, colour, tip
        )
        self._place_status(is_below=self._error is not None)

    def _place_status(self, *, is_below: bool) -> None:
        """An error gets the widget's full width, because it is usually too long for the space
        beside the control.
        """
        if is_below != self._is_status_below:
            self._is_status_below = is_below
            self._grid.removeWidget(self.status)
            self._grid.addWidget(self.status, *((1, 0, 1, 2) if is_below else (0, 1, 1, 1)))

    def _is_behind(self, reading: Reading) -> bool:
        """Returns whether the watch has not caught up with this widget's own command yet."""
        return (
            reading.setpoint.revision if reading.setpoint else 0
        ) < self._revision_min and not self._feed.trouble

    def _show_error(self, error: Exception | None) -> None:
        self._error = error
        self._show()

    def _show_progress(self, progress: str) -> None:
        self._progress = progress
        self._show()

    def _reading_or_error(self) -> Reading | None:
        """Returns the reading if a command can be sent. Otherwise it shows why not."""
        reading = self._feed.reading(self._tag)
        if reading is None or self._feed.trouble:
            self._show_error(ValueError(f"not sent: {self._feed.problem(self._tag)}"))
            return None
        return reading

    def _abandon_command(self) -> None:
        self._sequence += 1
        self._progress = ""
        if self.dialog is not None:
            self.dialog.reject()

    def _send(self, value: Value | None) -> None:
        if (reading := self._reading_or_error()) is None:
            return
        self._abandon_command()
        sequence = self._sequence
        lab = self._feed.lab
        tag = self._tag
        confirm = self._confirm

        def select_or_commit() -> Selection | Outcome | None:
            selection = execute_plan(lab, select_if_required, tag, value)
            return (
                selection if selection or confirm else self._command(tag, value, reading.unit, None)
            )

        def done(result: Selection | Outcome | Exception | None) -> None:
            if isinstance(result, Outcome | Exception):
                self._committed(sequence, result)
            else:
                self._ask(sequence, reading, value, result)

        self._error = None
        self._show_progress("sending")
        self._feed.do(self, select_or_commit, done)

    def _ask(
        self, sequence: int, reading: Reading, value: Value | None, selection: Selection | None
    ) -> None:
        dialog = ConfirmDialog(self._feed, self._question(reading, value), selection, self)
        if sequence != self._sequence:
            dialog.reject()
            return
        key = selection.key if selection else None

        def closed(is_confirmed: int) -> None:
            self.dialog = None
            self._show_progress("sending" if is_confirmed else "")
            if is_confirmed:
                self._feed.do(
                    self,
                    lambda: self._command(reading.tag, value, reading.unit, key),
                    lambda result: self._committed(sequence, result),
                )

        self.dialog = dialog
        dialog.finished.connect(closed)
        dialog.show()
        self._show_progress("selected" if selection else "not confirmed yet")

    def _committed(self, sequence: int, result: Outcome | Exception) -> None:
        if sequence == self._sequence and isinstance(result, Outcome):
            self._revision_min = result.revision
            self._follow(sequence, result)
        else:
            self._on_result(sequence, result)

    def _follow(self, sequence: int, command: Outcome) -> None:
        self._show_command(command)
        self._feed.ask(
            self,
            lambda: command.wait(FOLLOW_EVERY_MS / 1e3),
            lambda result: self._on_result(sequence, result),
        )

    def _on_result(self, sequence: int, result: Outcome | Exception) -> None:
        if sequence != self._sequence:
            return
        command = result if isinstance(result, Outcome) else getattr(result, "command", None)
        if isinstance(result, StillGoing) and command is not None:
            self._follow(sequence, command)
            return
        self._progress = ""
        self._show_error(result if isinstance(result, Exception) else None)
        if command is not None:
            self.finished.emit(command)


def state_text(state: str) -> str:
    return _STATES.get(state, state.replace("_", " "))
