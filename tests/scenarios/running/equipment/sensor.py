"""The sensor of an interlock's condition. It can die, and over MQTT it may send only changes."""

from collections.abc import Callable

from record import Condition
from rig.instrument import VARIABLES, Fault, Instrument


class Sensor(Instrument):
    def __init__(self, driver: str, clock: Callable[[], float]) -> None:
        super().__init__(VARIABLES | {"sensor": 0.0})
        self.conditions = [Condition(clock(), is_met=True)]
        self.polls: list[float] = []
        self.messages: list[float] = []
        self._clock = clock
        # A dead MQTT sensor is silent. Any other server reports an error in place of its value.
        self._death = Fault.DISABLED if driver == "mqtt" else Fault.UNREADABLE
        self._sends_messages = driver == "mqtt"

    def read(self, name: str) -> float | None:
        self.polls.append(self._clock())
        return super().read(name)

    def set(self, **values: float) -> None:
        if "sensor" in values and self._sends_messages and self.conditions[-1].is_alive:
            self.messages.append(self._clock())
        super().set(**values)

    def report(self) -> None:
        self.set(sensor=self.values["sensor"])

    def show(self, value: float) -> None:
        self.conditions.append(self.conditions[-1]._replace(time=self._clock(), is_met=value == 0))
        self.set(sensor=value)

    def set_alive(self, is_alive: bool) -> None:
        self.conditions.append(self.conditions[-1]._replace(time=self._clock(), is_alive=is_alive))
        self.inject(sensor=None if is_alive else self._death)
