"""Texts for values, and a plain-text label to show them. By default, Qt would interpret a device's
"<b>" as markup.
"""

import html

from qtpy.QtCore import Qt
from qtpy.QtWidgets import QLabel, QWidget

from ..errors import LabError
from ..types import Reading, Value, _format_number

# These colours are legible on light and dark backgrounds.
GREY = "#808080"
RED = "#d93a3a"
GREEN = "#1f8f4e"


class MessageLabel(QLabel):
    def __init__(self, parent: QWidget | None = None) -> None:
        super().__init__(parent)
        self.setTextFormat(Qt.TextFormat.PlainText)
        self._shown = ("", "", "")

    def say(self, text: str, colour: str = "", tip: str = "") -> None:
        """Sets the text, colour and tooltip. It updates only what has changed, because each change
        causes a layout pass.

        Args:
            text: Plain text, without markup.
            colour: A colour name or "#rrggbb". By default, the theme decides.
            tip: The tooltip.

        Examples:
            >>> ValueLabel(feed).say("calibrating", "grey")
        """
        old_text, old_colour, old_tip = self._shown
        self._shown = (text, colour, tip)

        if text != old_text:
            self.setText(text)
        if colour != old_colour:
            self.setStyleSheet(f"QLabel {{ color: {colour} }}" if colour else "")
        if tip != old_tip:
            self.setToolTip(as_tip(tip))

    def complain(self, error: Exception) -> None:
        """Shows an error's message in red, with its full text as the tooltip.

        Args:
            error: The exception to show.

        Examples:
            >>> ValueLabel(feed).complain(ValueError("no calibration"))
        """
        self.say(error.message if isinstance(error, LabError) else str(error), RED, str(error))


def as_tip(text: str) -> str:
    return text and f'<p style="white-space: pre-wrap">{html.escape(text)}</p>'


def value_text(reading: Reading, value: Value | None, spec: str) -> str:
    """Returns the tag's label for a value, or else the value. `spec` is the format of a float."""
    if isinstance(value, int) and value in reading.labels:
        return reading.labels[value]
    if isinstance(value, bool):
        return "on" if value else "off"
    return (
        ""
        if value is None
        else _format_number(value, spec)
        if isinstance(value, float)
        else str(value)
    )


def state_name(reading: Reading | None, is_on: bool, on_text: str, off_text: str) -> str:
    """Names one of two states by the widget's own text, or else by the tag's label."""
    label = reading.labels.get(is_on, "") if reading is not None else ""
    return on_text or label or "on" if is_on else off_text or label or "off"
