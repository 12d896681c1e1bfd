"""An indicator for a tag with two states."""

from __future__ import annotations

from qtpy.QtGui import QColor
from qtpy.QtWidgets import QFrame, QHBoxLayout, QWidget

from ._designer import FeedOrParent, feed_and_parent, qt_property
from ._label import GREEN, GREY, MessageLabel, as_tip, state_name

UNLIT = "#b4b9c0"


class Lamp(QWidget):
    """A lamp that is lit while the tag is true or not zero, followed by the name of the state.

    Without a good value, the lamp is an empty ring and the text gives the reason. `state` is then
    `None`.

    Args:
        feed: The source of its values. The default is `Feed.default()`. Qt Designer passes the
            parent here.
        tag: The tag to show.
        parent: The parent widget.
        on_text: The name of the true state. The default is the tag's label, or "on".
        off_text: The name of the false state. The default is the tag's label, or "off".
        on_colour: The colour while it is lit, as a name or "#rrggbb".
        off_colour: The colour while it is not lit.

    Examples:
        >>> lamp = Lamp(
        ...     feed,
        ...     "cryo/chiller-1/low_flow",
        ...     on_text="low flow",
        ...     off_text="flow is fine",
        ...     on_colour="red",
        ... )
    """

    tag: str = qt_property(str, "tag")
    on_text: str = qt_property(str, "on_text", redraws=True)
    off_text: str = qt_property(str, "off_text", redraws=True)
    on_colour: str = qt_property(str, "on_colour", redraws=True)
    off_colour: str = qt_property(str, "off_colour", redraws=True)

    def __init__(
        self,
        feed: FeedOrParent = None,
        tag: str = "",
        parent: QWidget | None = None,
        *,
        on_text: str = "",
        off_text: str = "",
        on_colour: str = GREEN,
        off_colour: str = UNLIT,
    ) -> None:
        feed, parent = feed_and_parent(feed, parent)
        super().__init__(parent)
        self._feed = feed
        self._tag = ""
        self._on_text = on_text
        self._off_text = off_text
        self._set_on_colour(on_colour)
        self._set_off_colour(off_colour)
        self.state: bool | None = None
        self.light = QFrame()
        self.label = MessageLabel()
        diameter = self.fontMetrics().height() // 2 * 2
        self.light.setFixedSize(diameter, diameter)
        row = QHBoxLayout(self)
        row.setContentsMargins(0, 0, 0, 0)
        row.addWidget(self.light)
        row.addWidget(self.label, 1)
        self._set_tag(tag)

    def _set_on_colour(self, colour: str) -> None:
        self._on_colour = _checked_colour(colour)

    def _set_off_colour(self, colour: str) -> None:
        self._off_colour = _checked_colour(colour)

    def _set_tag(self, tag: str) -> None:
        tag = str(tag)  # A tag object has no truth value.
        self._feed._resubscribe(self._tag, tag, self._show)
        self._tag = tag
        self.setAccessibleName(tag)
        self._show(tag)

    def _show(self, tag: str) -> None:
        reading = self._feed.reading(tag)
        problem = self._feed.problem(tag)
        value = reading.value if reading is not None else None
        if isinstance(value, str):
            value = None
            problem = "the tag is not a boolean or a number"

        text = (
            "" if value is None else state_name(reading, bool(value), self._on_text, self._off_text)
        )
        self.state = None if problem or value is None else bool(value)
        self.label.say(f"{text} ({problem})".lstrip() if problem else text, GREY if problem else "")
        self.setToolTip(
            as_tip(
                "\n".join(filter(None, (tag, reading.title, reading.description, reading.why)))
                if reading is not None
                else tag
            )
        )
        fill = (
            f"border: 2px solid {GREY}"
            if self.state is None
            else f"background: {self._on_colour if self.state else self._off_colour}"
        )
        sheet = f"{fill}; border-radius: {self.light.width() // 2}px"
        if sheet != self.light.styleSheet():
            self.light.setStyleSheet(sheet)


def _checked_colour(colour: str) -> str:
    if not QColor(colour).isValid():
        raise ValueError(f"{colour!r} is not a colour: use a name such as 'red', or '#rrggbb'")
    return colour
