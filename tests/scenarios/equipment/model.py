"""What all models of an output have in common."""

from plan import Event


class Model:
    """`write` and `halt` are the remote interface. `disturb` and `recover` happen on the spot."""

    # The quantity that the output controls: a field, a current, or the setpoint of a furnace.
    level = 0.0
    # The value that the device shows as its setpoint.
    stored = 0.0

    @property
    def goal(self) -> float:
        """Where the level is going."""
        return self.level

    @property
    def effect(self) -> float:
        """What a measurement of the equipment gives."""
        return self.level

    @property
    def bypass(self) -> float:
        """What the supply drives while it is not connected to the level. Otherwise 0."""
        return 0

    @property
    def is_at_rest(self) -> bool:
        """What the device says about its own move."""
        return True

    def advance(self, seconds: float) -> None:
        """Lets time pass."""

    def write(self, value: float) -> None:
        self.stored = self.level = value

    def halt(self) -> None:
        """Ends the device's own move."""

    def disturb(self, event: Event) -> None:
        raise NotImplementedError

    def recover(self, event: Event) -> None:
        """Ends a disturbance that lasts."""
