"""Support for Qt Designer, whose forms pass only a parent to a constructor and then set
properties.
"""

from __future__ import annotations

from typing import Any

from qtpy.QtCore import Property
from qtpy.QtWidgets import QWidget

from .feed import Feed

# The first argument of every widget. A form passes the parent in this position.
FeedOrParent = Feed | QWidget | None


def feed_and_parent(first: FeedOrParent, parent: QWidget | None) -> tuple[Feed, QWidget | None]:
    if isinstance(first, Feed):
        return first, parent
    if first is not None and not isinstance(first, QWidget):
        raise TypeError(
            f"the first argument of a widget is a Feed or a parent widget, not {first!r}: pass a "
            "tag as tag=..."
        )
    return Feed.default(), parent if first is None else first


def qt_property(kind: type, name: str, *, redraws: bool = False) -> Any:
    """Returns a Qt property that is stored in the attribute `_NAME`. If the widget has a method
    `_set_NAME`, that method stores it.

    With `redraws`, the widget shows its tag again after a change.
    """

    def write(widget: Any, value: object) -> None:
        if setter := getattr(widget, f"_set_{name}", None):
            setter(value)
        else:
            setattr(widget, f"_{name}", value)
        if redraws:
            widget._show(widget._tag)

    return Property(kind, lambda widget: getattr(widget, f"_{name}"), write)
