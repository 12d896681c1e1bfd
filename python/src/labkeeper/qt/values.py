"""A tag's value to look at, and its setpoint to type."""

from __future__ import annotations

import re

from qtpy.QtCore import Qt, Signal
from qtpy.QtGui import QKeyEvent
from qtpy.QtWidgets import QHBoxLayout, QLineEdit, QWidget

from ..errors import StillGoing
from ..types import Outcome, Reading, Value
from ._note import GREY, Note
from .feed import Feed

# How often a command that is under way is asked about: as often as a person looks.
FOLLOW_EVERY_MS = 200
_TRUTHS = {"on": True, "true": True, "1": True, "off": False, "false": False, "0": False}
_STATES = {"committed": "requested", "dispatched": "requested"}


class ValueLabel(Note):
    """A value with its unit, real numbers by `format`. Grey, with the reason, when it is bad, stale or disconnected."""

    def __init__(self, feed: Feed, tag: str, format: str = ".5g", parent: QWidget | None = None) -> None:
        super().__init__(parent)
        (0.0).__format__(format)  # A wrong one is refused here, and not at the first sample.
        self._feed, self._format = feed, format
        self.setAccessibleName(tag)
        feed.subscribe(tag, self._show)
        self._show(tag)

    def _show(self, tag: str) -> None:
        reading = self._feed.reading(tag)
        if reading is None or reading.value is None:
            self.say(f"({self._feed.problem(tag)})", GREY, tag)
            return
        text = f"{_text(reading, reading.value, self._format)} {reading.unit}".rstrip()
        tip = "\n".join(filter(None, (tag, reading.description, reading.why)))
        if reading.is_good:
            self.say(text, tip=tip)
        else:
            self.say(f"{text} ({self._feed.problem(tag)})", GREY, tip)


class SetpointField(QWidget):
    """Shows a setpoint and takes a new one: Enter sends, Esc reverts, and nothing overwrites what is being typed.

    `status` says "requested", "written", "verified", or why not. `finished` tells the `Outcome` of what was sent from here.
    """

    finished = Signal(object)

    def __init__(self, feed: Feed, tag: str, reason: str = "", parent: QWidget | None = None) -> None:
        super().__init__(parent)
        self._feed, self._tag, self._reason = feed, tag, reason
        # Counts what is sent, so that a late answer to an earlier one is passed over.
        self._turn = 0
        self._sent_text = ""
        self._is_busy = self._has_complaint = False
        self._revision_min = 0
        self.edit, self._unit, self.status = QLineEdit(), Note(), Note()
        self.edit.setAccessibleName(tag)
        self.edit.setFixedWidth(self.fontMetrics().horizontalAdvance("0" * 14))
        self.edit.textEdited.connect(self._typed)
        self.status.setWordWrap(True)
        self.setFocusProxy(self.edit)
        row = QHBoxLayout(self)
        row.setContentsMargins(0, 0, 0, 0)
        for widget in (self.edit, self._unit, self.status):
            row.addWidget(widget, int(widget is self.status))
        feed.subscribe(tag, self._show)

    def keyPressEvent(self, event: QKeyEvent) -> None:
        if event.key() in (Qt.Key.Key_Return, Qt.Key.Key_Enter):
            if not event.isAutoRepeat():
                self._send()
        elif event.key() == Qt.Key.Key_Escape and (self.edit.isModified() or self._has_complaint):
            self.edit.setModified(False)
            self._has_complaint = False
            if self._is_busy:
                self.edit.setText(self._sent_text)
            self._show(self._tag)
        else:
            super().keyPressEvent(event)

    def _typed(self) -> None:
        self._has_complaint = False
        self.status.say("Enter sends, Esc reverts", GREY)

    def _show(self, tag: str) -> None:
        reading = self._feed.reading(tag)
        if self.edit.isModified() or self._is_busy:
            return
        if reading is None:
            self.edit.clear()
            self.status.say(self._feed.problem(tag), GREY)
            return
        setpoint = reading.setpoint
        if (setpoint.revision if setpoint else 0) < self._revision_min and not self._feed.trouble:
            return  # The watch is behind the answer to this field's own command.
        value = setpoint.value if setpoint else reading.value
        text = "" if value is None else _text(reading, value, ".7g" if reading.type == "f32" else ".15g")
        if text != self.edit.text():
            self.edit.setText(text)
        self._unit.say(reading.unit)
        if self._has_complaint:
            return
        if not reading.is_good and (reading.access != "write" or self._feed.trouble):
            self.status.say(self._feed.problem(tag), GREY)
        else:
            self.status.say(_state(setpoint.state) if setpoint else "", tip=f"set by {setpoint.actor}" if setpoint else "")

    def _send(self) -> None:
        reading, lab = self._feed.reading(self._tag), self._feed.lab
        try:
            if reading is None or self._feed.trouble:
                raise ValueError(f"not sent: {self._feed.problem(self._tag)}")
            value = parse(reading, self.edit.text())
        except ValueError as error:
            self._complain(error)
            return
        self.edit.setModified(False)
        self._sent_text = self.edit.text()
        self._turn += 1
        self._is_busy, self._has_complaint, turn, unit = True, False, self._turn, self._unit.text()
        self.status.say("sending", GREY)
        self._feed.do(self, lambda: lab.set(self._tag, value, unit=unit, reason=self._reason), lambda told: self._committed(turn, told))

    def _committed(self, turn: int, told: Outcome | Exception) -> None:
        if turn == self._turn and isinstance(told, Outcome):
            self._revision_min = told.revision
            self._follow(turn, told)
        else:
            self._answered(turn, told)

    def _follow(self, turn: int, command: Outcome) -> None:
        if not self.edit.isModified():
            state = command.ramp.state if command.ramp and command.ramp.state != "done" else _state(command.state)
            self.status.say(f"{state} (disconnected)" if self._feed.trouble else state)
        self._feed.ask(self, lambda: command.wait(FOLLOW_EVERY_MS / 1e3), lambda told: self._answered(turn, told))

    def _answered(self, turn: int, told: Outcome | Exception) -> None:
        if turn != self._turn:
            return
        command = told if isinstance(told, Outcome) else getattr(told, "command", None)
        if isinstance(told, StillGoing) and command is not None:
            self._follow(turn, command)
            return
        self._is_busy = False
        if isinstance(told, Exception):
            self._complain(told)
        self._show(self._tag)
        if command is not None:
            self.finished.emit(command)

    def _complain(self, error: Exception) -> None:
        self._has_complaint = True
        self.status.complain(error)


def parse(reading: Reading, typed: str) -> Value:
    """What somebody has typed for a tag. A decimal comma is taken, unless it could part thousands."""
    if reading.type.startswith(("string", "text")):
        return typed
    text = typed.strip()
    for code, label in reading.labels.items():
        if label.casefold() == text.casefold():
            return bool(code) if reading.type == "bool" else code
    if reading.type == "bool":
        if text.lower() not in _TRUTHS:
            raise ValueError(f"{typed!r} is neither on nor off")
        return _TRUTHS[text.lower()]
    text = text.removesuffix(reading.unit).strip().replace("\N{MINUS SIGN}", "-")
    if re.fullmatch(r"[+-]?[1-9]\d{0,2},\d{3}", text):
        raise ValueError(f"write {text.replace(',', '')} or {text.replace(',', '.')}")
    if not re.fullmatch(r"[+-]?(\d+([.,]\d*)?|[.,]\d+)([eE][+-]?\d+)?", text):
        raise ValueError(f"{typed!r} is no number")
    return int(text) if text.lstrip("+-").isdigit() else float(text.replace(",", "."))


def _text(reading: Reading, value: Value, spec: str) -> str:
    if isinstance(value, int) and value in reading.labels:
        return reading.labels[value]
    if isinstance(value, bool):
        return "on" if value else "off"
    return format(value, spec) if isinstance(value, float) else str(value)


def _state(state: str) -> str:
    return _STATES.get(state, state.replace("_", " "))
