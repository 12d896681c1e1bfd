"""A current supply without a ramp of its own."""

from plan import Event, Kind

from .model import Model


class Supply(Model):
    """The current follows each write at once. The setpoint register belongs to a server."""

    def disturb(self, event: Event) -> None:
        match event.kind:
            case Kind.PANEL:
                self.write(event.value)
            case Kind.QUENCH:
                self.level = 0.0
            case Kind.RESTART:
                self.stored = 0.0
