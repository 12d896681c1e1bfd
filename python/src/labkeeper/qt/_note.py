"""A line of text for what the site says. Qt would take a device's "<b>" for markup."""

import html

from qtpy.QtCore import Qt
from qtpy.QtWidgets import QLabel, QWidget

from ..errors import LabError

# Both can be read on a light and on a dark window.
GREY, RED = "#808080", "#d93a3a"


class Note(QLabel):
    def __init__(self, parent: QWidget | None = None) -> None:
        super().__init__(parent)
        self.setTextFormat(Qt.TextFormat.PlainText)
        self._said = ("", "", "")

    def say(self, text: str, colour: str = "", tip: str = "") -> None:
        """Touches only what has changed: each change costs a layout."""
        (old_text, old_colour, old_tip), self._said = self._said, (text, colour, tip)
        if text != old_text:
            self.setText(text)
        if colour != old_colour:
            self.setStyleSheet(f"QLabel {{ color: {colour} }}" if colour else "")
        if tip != old_tip:
            self.setToolTip(as_tip(tip))

    def complain(self, error: Exception) -> None:
        self.say(error.message if isinstance(error, LabError) else str(error), RED, str(error))


def as_tip(text: str) -> str:
    return text and f'<p style="white-space: pre-wrap">{html.escape(text)}</p>'
