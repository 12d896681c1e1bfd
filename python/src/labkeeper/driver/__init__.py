"""Write a class for an instrument; a node runs it in a process of its own, and polls, restarts and hands it over like any device."""

from ._class import Action, Driver, Pushed, Tag, Twin, action, tag
from ._link import DeviceError, Link, SerialLink

__all__ = ["Action", "DeviceError", "Driver", "Link", "Pushed", "SerialLink", "Tag", "Twin", "action", "tag"]
