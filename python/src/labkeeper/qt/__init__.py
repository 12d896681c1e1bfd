"""Widgets for desktop screens, with PyQt6 or PySide6: `pip install 'labkeeper[qt]' PySide6`. All
get their values from one `Feed`.
"""

from .alarms import AlarmList
from .buttons import ActionButton, Choice, Switch
from .control import ControlButton
from .curve import Curve
from .feed import Feed
from .lamp import Lamp
from .trend import Trend
from .values import SetpointField, ValueLabel

__all__ = [
    "ActionButton",
    "AlarmList",
    "Choice",
    "ControlButton",
    "Curve",
    "Feed",
    "Lamp",
    "SetpointField",
    "Switch",
    "Trend",
    "ValueLabel",
]
