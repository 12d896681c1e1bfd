"""A furnace with a temperature controller."""

import math

from plan import AMBIENT, Event

from .model import Model


class Furnace(Model):
    """The level is the controller's setpoint, which the temperature follows slowly."""

    def __init__(self, time_constant_s: float) -> None:
        self.level = self.stored = self._temperature = AMBIENT
        self._time_constant_s = time_constant_s

    @property
    def effect(self) -> float:
        return self._temperature

    def advance(self, seconds: float) -> None:
        lag = self._temperature - self.level
        self._temperature = self.level + lag * math.exp(-seconds / self._time_constant_s)

    def disturb(self, event: Event) -> None:
        self.write(event.value)
