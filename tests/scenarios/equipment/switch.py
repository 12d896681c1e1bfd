"""A valve or a pump, which people also switch by hand."""

from plan import Event

from .model import Model


class Switch(Model):
    """The level is 1 while it is open or running, and otherwise 0."""

    def disturb(self, event: Event) -> None:
        self.write(event.value)
