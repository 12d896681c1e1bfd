"""Controls that send a command with one click: a switch, a choice of labels, and a button for an
action.
"""

from __future__ import annotations

import math
import time
from collections.abc import Mapping
from typing import Any

from qtpy.QtGui import QAction
from qtpy.QtWidgets import QApplication, QHBoxLayout, QMenu, QPushButton, QWidget

from .._client._sync import execute_plan
from .._plans._commands import start
from ..types import Outcome, Reading, Value
from ._command import CommandWidget, state_text
from ._designer import FeedOrParent, qt_property
from ._label import GREEN, GREY, state_name, value_text

_SWITCH_STYLE = """
QPushButton {{ border: 1px solid palette(mid); background: palette(base); color: {grey}; padding: 3px 4px; min-width: 3em }}
QPushButton:focus {{ border-color: palette(highlight) }}
QPushButton:checked {{ {checked} }}
"""  # noqa: E501
_ON_STYLE, _OFF_STYLE = (f"background: {colour}; color: white" for colour in (GREEN, "#5b6470"))
# The last reading stays filled. Otherwise the other button would look like the selected one.
_STALE_STYLE = "background: #a8adb4; color: black; border-style: dashed"


class _StateControl(CommandWidget):
    """A control that shows the device's reading, and never the value that was only requested."""

    def _idle_status(self, reading: Reading) -> tuple[str, str]:
        setpoint = reading.setpoint
        if setpoint and setpoint.state == "verified":
            # The device may have changed the value by itself since.
            return (
                ""
                if setpoint.value == reading.value
                else f"last set to {self._describe(reading, setpoint.value)}",
                GREY,
            )
        return super()._idle_status(reading)


class Switch(_StateControl):
    """Switches a tag off and on. There is one button for each state, so the meaning of a click does
    not depend on the reading.

    Args:
        feed: The source of its values. The default is `Feed.default()`. Qt Designer passes the
            parent here.
        tag: The setpoint with two states.
        reason: The reason of its commands, for the audit log.
        parent: The parent widget.
        on_text: The name of the true state. The default is the tag's label, or "on".
        off_text: The name of the false state. The default is the tag's label, or "off".
        confirm: Asks for a confirmation before each command.

    Examples:
        >>> switch = Switch(feed, "cryo/chiller-1/run", on_text="Run", off_text="Stop")
    """

    on_text: str = qt_property(str, "on_text", redraws=True)
    off_text: str = qt_property(str, "off_text", redraws=True)

    def __init__(
        self,
        feed: FeedOrParent = None,
        tag: str = "",
        reason: str = "",
        parent: QWidget | None = None,
        *,
        on_text: str = "",
        off_text: str = "",
        confirm: bool = False,
    ) -> None:
        super().__init__(feed, reason, confirm, parent)
        self._on_text = on_text
        self._off_text = off_text
        self.off_button = QPushButton()
        self.on_button = QPushButton()
        pair = QWidget()
        row = QHBoxLayout(pair)
        row.setContentsMargins(0, 0, 0, 0)
        row.setSpacing(0)
        for button in (self.off_button, self.on_button):
            button.setCheckable(True)
            button.setAutoDefault(False)
            row.addWidget(button)

        self.off_button.clicked.connect(self._switch_off)
        self.on_button.clicked.connect(self._switch_on)
        self._add_control(pair)
        self._set_tag(tag)

    def _switch_off(self) -> None:
        self._switch(False)

    def _switch_on(self) -> None:
        self._switch(True)

    def _switch(self, is_on: bool) -> None:
        if (reading := self._reading_or_error()) is None:
            return
        if reading.unit and reading.type != "bool" and not reading.labels:
            self._show_error(
                ValueError(
                    f"not sent: a switch cannot set a value in {reading.unit}; use a SetpointField"
                )
            )
        else:
            self._send(is_on if reading.type == "bool" else int(is_on))

    def _describe(self, reading: Reading | None, value: Value | None) -> str:
        return state_name(reading, bool(value), self._on_text, self._off_text)

    def _show_control(self, reading: Reading | None) -> None:
        state = None if reading is None or reading.value is None else bool(reading.value)
        for button, value, style in (
            (self.off_button, False, _OFF_STYLE),
            (self.on_button, True, _ON_STYLE),
        ):
            button.setText(_literal(self._describe(reading, value)))
            button.setChecked(state == value)
            sheet = _SWITCH_STYLE.format(
                grey=GREY,
                checked=style if reading is not None and reading.is_good else _STALE_STYLE,
            )
            if sheet != button.styleSheet():
                button.setStyleSheet(sheet)


class Choice(_StateControl):
    """Sets a tag to one of its labels. It is a button with a menu, because the mouse wheel would
    operate a combo box by accident.

    Args:
        feed: The source of its values. The default is `Feed.default()`. Qt Designer passes the
            parent here.
        tag: A setpoint with `labels`.
        reason: The reason of its commands, for the audit log.
        parent: The parent widget.
        confirm: Asks for a confirmation before each command.

    Examples:
        >>> choice = Choice(feed, "vacuum/stand-1/gate_valve")
    """

    def __init__(
        self,
        feed: FeedOrParent = None,
        tag: str = "",
        reason: str = "",
        parent: QWidget | None = None,
        *,
        confirm: bool = False,
    ) -> None:
        super().__init__(feed, reason, confirm, parent)
        self._labels: Mapping[int, str] = {}
        self.button = QPushButton()
        self.menu = QMenu(self)
        self.button.setMenu(self.menu)
        self.button.setAutoDefault(False)
        self.menu.triggered.connect(self._chosen)
        self._add_control(self.button)
        self._set_tag(tag)

    def _chosen(self, action: QAction) -> None:
        if (reading := self._reading_or_error()) is not None:
            code = int(action.data())
            self._send(bool(code) if reading.type == "bool" else code)

    def _idle_status(self, reading: Reading) -> tuple[str, str]:
        return super()._idle_status(reading) if reading.labels else ("the tag has no labels", GREY)

    def _show_control(self, reading: Reading | None) -> None:
        labels = reading.labels if reading is not None else {}
        if labels != self._labels:
            self._labels = labels
            self.menu.clear()
            for code, label in sorted(labels.items()):
                action = QAction(_literal(label), self.menu)
                # The code is stored as text, because a QVariant may truncate a 64-bit integer.
                action.setData(str(code))
                self.menu.addAction(action)

        self.button.setEnabled(bool(labels))
        self.button.setText(
            _literal(value_text(reading, reading.value, ".5g")) if reading is not None else ""
        )
        sheet = (
            "" if reading is not None and reading.is_good else f"QPushButton {{ color: {GREY} }}"
        )
        if sheet != self.button.styleSheet():
            self.button.setStyleSheet(sheet)


class ActionButton(CommandWidget):
    """Calls an action, and shows its progress. The button is disabled until the action ends.

    `stop_button` appears meanwhile. It withdraws an action that has not started, and stops a long
    action at its next step.

    Args:
        feed: The source of its values. The default is `Feed.default()`. Qt Designer passes the
            parent here.
        tag: The action.
        text: The button's text. The default is made from the action's name.
        reason: The reason of its commands, for the audit log.
        parent: The parent widget.
        value: The value, for an action that takes one.
        arguments: The named arguments for an action of a Python driver.
        confirm: Asks for a confirmation before each command.

    Examples:
        >>> button = ActionButton(feed, "vacuum/wheel-1/step", "Next sample", confirm=True)
    """

    text: str = qt_property(str, "text", redraws=True)

    def __init__(
        self,
        feed: FeedOrParent = None,
        tag: str = "",
        text: str = "",
        reason: str = "",
        parent: QWidget | None = None,
        *,
        value: Value | None = None,
        arguments: Mapping[str, Any] | None = None,
        confirm: bool = False,
    ) -> None:
        super().__init__(feed, reason, confirm, parent)
        self._text = text
        self.value = value
        self.arguments = arguments
        self._last_state = ""
        self._clicked_at = -math.inf
        self.button = QPushButton()
        self.button.setAutoDefault(False)
        self.button.clicked.connect(self._run)
        self.finished.connect(self._finished)
        self._running: Outcome | None = None
        self._is_stopping = False
        self.stop_button = QPushButton("Stop")
        self.stop_button.setAutoDefault(False)
        self.stop_button.clicked.connect(self._stop)
        self._add_control(self.button, self.stop_button)
        self._set_tag(tag)

    def _run(self) -> None:
        # A fast action ends between the two clicks of a double click.
        previous = self._clicked_at
        self._clicked_at = time.monotonic()
        if self._clicked_at - previous > QApplication.doubleClickInterval() / 1e3:
            self._last_state = ""
            self._send(self.value)

    def _stop(self) -> None:
        if (command := self._running) is None:
            return
        sequence = self._sequence
        reason = self._reason

        def done(result: Outcome | Exception) -> None:
            if isinstance(result, Exception) and sequence == self._sequence and self._progress:
                self._is_stopping = False
                self._show_error(result)

        self._is_stopping = True
        self._error = None
        self._show_command(command)
        self._feed.do(self, lambda: command.cancel(reason), done)

    def _abandon_command(self) -> None:
        self._running = None
        self._is_stopping = False
        super()._abandon_command()

    def _show_command(self, command: Outcome) -> None:
        self._running = command
        state = "running" if command.state == "dispatched" else state_text(command.state)
        self._show_progress("stopping" if self._is_stopping else command.progress or state)

    def _finished(self, outcome: Outcome) -> None:
        if outcome.state == "cancelled" and self._is_stopping:
            self._error = None
        self._last_state = "done" if outcome else state_text(outcome.state)
        self._show()

    def _command(self, tag: str, value: Value | None, unit: str, key: str | None) -> Outcome:
        lab = self._feed.lab
        return execute_plan(lab, start, tag, value, self.arguments, self._reason, key)

    def _question(self, reading: Reading, value: Value | None) -> str:
        return (
            f"Run {reading.tag}?"
            if value is None
            else f"Run {reading.tag} with {self._describe(reading, value)}?"
        )

    def _is_behind(self, reading: Reading) -> bool:
        return False  # An action has no setpoint.

    def _idle_status(self, reading: Reading) -> tuple[str, str]:
        return self._last_state, ""

    def _show_control(self, reading: Reading | None) -> None:
        self.button.setText(
            _literal(self._text or self._tag.rpartition("/")[2].replace("_", " ").capitalize())
        )
        self.button.setEnabled(not self._progress)
        self.stop_button.setVisible(bool(self._progress) and self._running is not None)


def _literal(text: str) -> str:
    """Escapes the character that marks a keyboard shortcut in the text of a button."""
    return text.replace("&", "&&")
