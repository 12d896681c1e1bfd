"""A superconducting magnet, whose supply sweeps by itself."""

import math

from plan import Event, Kind

from .model import Model


class Magnet(Model):
    """The level is the field in the coil. Only a write changes the stored target."""

    def __init__(self, rate_per_s: float) -> None:
        self.rate_per_s = rate_per_s
        # The current in the leads, as the field that it would give.
        self.leads = 0.0
        self.is_persistent = False
        self.is_stalled = False
        # True while the supply sweeps to its target, so that a new target changes the sweep.
        self.follows_target = False
        self._goal = 0.0

    @property
    def goal(self) -> float:
        return self._goal

    @property
    def bypass(self) -> float:
        return self.leads if self.is_persistent else 0

    @property
    def is_at_rest(self) -> bool:
        return self.leads == self._goal

    def advance(self, seconds: float) -> None:
        remaining = self._goal - self.leads
        reach = 0 if self.is_stalled else self.rate_per_s * seconds

        if abs(remaining) <= reach:
            self._hold_at(self._goal)
        else:
            self.leads += math.copysign(reach, remaining)

        if not self.is_persistent:
            self.level = self.leads

    def write(self, value: float) -> None:
        self.stored = self._goal = value
        self.follows_target = True

    def halt(self) -> None:
        self._hold_at(self.leads)

    def sweep_to_zero(self) -> None:
        self._goal = 0.0
        self.follows_target = False

    def disturb(self, event: Event) -> None:
        match event.kind:
            case Kind.PANEL:
                self.write(event.value)
            case Kind.PANEL_HOLD:
                self.halt()
            case Kind.PANEL_ZERO:
                self.sweep_to_zero()
            case Kind.JAM:
                self.is_stalled = True
            case Kind.QUENCH:
                self.level = 0.0
                self._hold_at(0.0)
            case Kind.PERSIST:
                # A person switches the heater off, and runs the leads down to a new target.
                self.is_persistent = True
                self.write(0.0)

    def recover(self, event: Event) -> None:
        if event.kind == Kind.JAM:
            self.is_stalled = False
        elif event.kind == Kind.PERSIST and self.is_persistent:
            # A person matches the leads to the coil before heating the switch.
            self.is_persistent = False
            self.stored = self.level
            self._hold_at(self.level)

    def _hold_at(self, field: float) -> None:
        self.leads = self._goal = field
        self.follows_target = False
