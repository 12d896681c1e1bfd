"""Widgets that display a tag's value and edit its setpoint."""

from __future__ import annotations

import re

from qtpy.QtCore import Qt
from qtpy.QtGui import QKeyEvent
from qtpy.QtWidgets import QLineEdit, QPushButton, QWidget

from ..types import Outcome, Reading, Value
from ._command import CommandWidget
from ._designer import FeedOrParent, feed_and_parent, qt_property
from ._label import GREY, MessageLabel, value_text

_BOOLEANS = {"on": True, "true": True, "1": True, "off": False, "false": False, "0": False}


class ValueLabel(MessageLabel):
    """Shows a value with its unit. A bad, stale or disconnected value is grey and shows the reason.

    Args:
        feed: The source of its values. The default is `Feed.default()`. Qt Designer passes the
            parent here.
        tag: The tag to show.
        format: The format of a float. The tag's `digits` or `decimals` replace the default.
        parent: The parent widget.

    Examples:
        >>> label = ValueLabel(feed, "cryo/chiller-1/outlet_temperature", ".2f")
    """

    tag: str = qt_property(str, "tag")
    format: str = qt_property(str, "format")

    def __init__(
        self,
        feed: FeedOrParent = None,
        tag: str = "",
        format: str = ".5g",
        parent: QWidget | None = None,
    ) -> None:
        feed, parent = feed_and_parent(feed, parent)
        super().__init__(parent)
        self._feed = feed
        self._tag = ""
        self._set_format(format)
        self._set_tag(tag)

    def _set_format(self, spec: str) -> None:
        format(0.0, spec)  # Rejects an invalid format here, instead of at the first sample.
        self._format = spec
        self._show(self._tag)

    def _set_tag(self, tag: str) -> None:
        tag = str(tag)  # A tag object has no truth value.
        self._feed._resubscribe(self._tag, tag, self._show)
        self._tag = tag
        self.setAccessibleName(tag)
        self._show(tag)

    def _show(self, tag: str) -> None:
        reading = self._feed.reading(tag)
        if reading is None or reading.value is None:
            self.say(f"({self._feed.problem(tag)})", GREY, tag)
            return

        # The tag's digits or decimals replace the default format.
        spec = (
            reading.number_format
            if reading.number_format and self._format == ".5g"
            else self._format
        )
        text = f"{value_text(reading, reading.value, spec)} {reading.unit}".rstrip()
        tip = "\n".join(filter(None, (tag, reading.title, reading.description, reading.why)))
        if reading.is_good:
            self.say(text, tip=tip)
        else:
            self.say(f"{text} ({self._feed.problem(tag)})", GREY, tip)


class SetpointField(CommandWidget, QWidget):
    """Shows and edits a setpoint. Enter sends, Esc reverts, and updates never overwrite the user's
    input.

    `status` shows "requested", "written", "verified" or the error. `stop_button` is visible while
    the tag is ramped.

    Args:
        feed: The source of its values. The default is `Feed.default()`. Qt Designer passes the
            parent here.
        tag: The setpoint.
        reason: The reason of its commands, for the audit log.
        parent: The parent widget.
        confirm: Asks for a confirmation before each command.

    Examples:
        >>> field = SetpointField(feed, "cryo/chiller-1/temperature_setpoint", confirm=True)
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
        self._sent_text = ""
        self.edit = QLineEdit()
        self._unit = MessageLabel()
        self.stop_button = QPushButton("Stop")
        self.edit.setFixedWidth(self.fontMetrics().horizontalAdvance("0" * 11))
        self._unit.setMinimumWidth(self.fontMetrics().horizontalAdvance("0" * 6))
        self.edit.textEdited.connect(self._typed)
        self.stop_button.setFixedWidth(self.fontMetrics().horizontalAdvance("0" * 6))
        self.stop_button.setAutoDefault(False)
        self.stop_button.clicked.connect(self._stop)
        self.setFocusProxy(self.edit)
        self._add_control(self.edit, self._unit, self.stop_button)
        self._set_tag(tag)

    def keyPressEvent(self, event: QKeyEvent) -> None:
        if event.key() in (Qt.Key.Key_Return, Qt.Key.Key_Enter):
            if not event.isAutoRepeat() and self.focusWidget() is not self.stop_button:
                self._send_input()
        elif event.key() == Qt.Key.Key_Escape and self.edit.isModified():
            self.edit.setText(self._sent_text)
            self._show_error(None)
        else:
            super().keyPressEvent(event)

    def _set_tag(self, tag: str) -> None:
        # Input for one tag must not be sent to another.
        self.edit.setText("")
        self.edit.setAccessibleName(tag)
        super()._set_tag(tag)

    def _typed(self) -> None:
        self._show_error(None)

    def _hint(self) -> str:
        return "Enter sends, Esc reverts" if self.edit.isModified() else ""

    def _show_control(self, reading: Reading | None) -> None:
        self.stop_button.setVisible(
            reading is not None
            and reading.ramp is not None
            and reading.ramp.state in ("ramping", "held")
        )
        self._unit.say(reading.unit if reading is not None else "")
        if (
            self.edit.isModified()
            or self._progress
            or (reading is not None and self._is_behind(reading))
        ):
            return

        text = ""
        if reading is not None:
            text = value_text(
                reading,
                reading.setpoint.value if reading.setpoint else reading.value,
                _exact_format(reading),
            )
        if text != self.edit.text():
            self.edit.setText(text)

    def _send_input(self) -> None:
        if (reading := self._reading_or_error()) is None:
            return
        try:
            value = parse(reading, self.edit.text())
        except ValueError as error:
            self._show_error(error)
            return
        self.edit.setModified(False)
        self._sent_text = self.edit.text()
        self._send(value)

    def _stop(self) -> None:
        ramp = self._feed.lab.ramp(self._tag)
        reason = self._reason
        self._feed.do(self, lambda: ramp.stop(reason), self._stopped)

    def _stopped(self, result: Outcome | Exception) -> None:
        if isinstance(result, Exception):
            self._show_error(result)


def _exact_format(reading: Reading) -> str:
    return ".7g" if reading.type == "f32" else ".15g"


def parse(reading: Reading, typed: str) -> Value:
    """Parses a user's input for a tag. A decimal comma is accepted, unless it could be a thousands
    separator.
    """
    if reading.type.startswith(("string", "text")):
        return typed

    text = typed.strip()
    for code, label in reading.labels.items():
        if label.casefold() == text.casefold():
            return bool(code) if reading.type == "bool" else code

    if reading.type == "bool":
        if text.lower() not in _BOOLEANS:
            raise ValueError(f"{typed!r} is neither on nor off")
        return _BOOLEANS[text.lower()]
    text = text.removesuffix(reading.unit).strip().replace("\N{MINUS SIGN}", "-")
    if re.fullmatch(r"[+-]?[1-9]\d{0,2},\d{3}", text):
        raise ValueError(f"write {text.replace(',', '')} or {text.replace(',', '.')}")
    if not re.fullmatch(r"[+-]?(\d+([.,]\d*)?|[.,]\d+)([eE][+-]?\d+)?", text):
        raise ValueError(f"{typed!r} is not a number")
    return int(text) if text.lstrip("+-").isdigit() else float(text.replace(",", "."))
