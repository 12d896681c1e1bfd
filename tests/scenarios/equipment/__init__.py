"""Models of equipment. They know no protocol and no clock."""

from .furnace import Furnace
from .magnet import Magnet
from .model import Model
from .supply import Supply
from .switch import Switch

__all__ = ["Furnace", "Magnet", "Model", "Supply", "Switch"]
