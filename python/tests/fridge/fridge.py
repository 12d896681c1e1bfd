"""A driver and an actor whose actions last until a test ends them, and a run that calls one."""

import time
from collections.abc import Iterator

from labkeeper.driver import Driver, Twin, action, tag
from labkeeper.program import Actor, Kept, Procedure


class Instrument(Twin):
    def __init__(self) -> None:
        self.received: list[str] = []
        self.values = {"HEATER": "0", "FIELD": "0", "VALVE": "0", "FAN": "0", "STAGE": "0"}

    def answer(self, sent: bytes) -> bytes:
        line = sent.decode().strip()
        if line.endswith("?"):
            return f"{self.values[line[:-1]]}\n".encode()

        self.received.append(line)
        name, value = line.split()
        self.values[name] = value
        return b""


class Fridge(Driver):
    twin = Instrument

    @tag(safe=0.0)
    def heater(self) -> float:
        return float(self.link.ask("HEATER?"))

    @heater.write
    def write_heater(self, value: float) -> None:
        self.link.tell(f"HEATER {value:g}")

    @tag(safe=0.0)
    def field(self) -> float:
        return float(self.link.ask("FIELD?"))

    @field.write
    def write_field(self, value: float) -> None:
        self.link.tell(f"FIELD {value:g}")

    @tag(safe=0.0, stop="halt")
    def valve(self) -> float:
        return float(self.link.ask("VALVE?"))

    @valve.write(timeout="1min")
    def write_valve(self, value: float) -> Iterator[str]:
        yield "moving"
        yield "moving"
        self.link.tell(f"VALVE {value:g}")

    @tag
    def fan(self) -> float:
        return float(self.link.ask("FAN?"))

    @fan.write
    def write_fan(self, value: float) -> None:
        self.link.tell(f"FAN {value:g}")

    @tag
    def stage(self) -> int:
        return self._stage()

    @action
    def halt(self) -> None:
        self.link.tell("HALT 1")

    @action
    def boost(self) -> None:
        self.link.tell("HEATER 9")

    @action(safe=True)
    def vent(self) -> None:
        self.link.tell("VENT 1")

    @action(timeout="1h")
    def quick_steps(self) -> Iterator[None]:
        self.link.tell("PUMP 1")
        while self._stage() < 1:
            yield
        self.link.tell("PUMP 0")

    @action(timeout="1h")
    def slow_steps(self) -> Iterator[None]:
        self.link.tell("PUMP 1")
        self._wait_for(stage=1)
        yield
        self._wait_for(stage=2)
        self.link.tell("PUMP 0")

    @action(timeout="1h")
    def plain(self) -> None:
        self.link.tell("PUMP 1")
        self._wait_for(stage=1)
        self.link.tell("PUMP 0")

    @action(probe="stage", within="1min")
    def unanswered(self) -> None:
        self.link.tell("PUMP 1")
        raise TimeoutError("the response is lost")

    def _stage(self) -> int:
        time.sleep(0.02)
        return int(self.link.ask("STAGE?"))

    def _wait_for(self, stage: int) -> None:
        while self._stage() < stage:
            pass


class Cycle(Procedure):
    def run(self) -> None:
        self.set("hall/fridge/heater", 8)
        self.call_action("hall/fridge/quick_steps")

    def cleanup(self) -> None:
        self.set("hall/fridge/heater", 0)


class Regulator(Actor):
    power = Kept(0, safe=0)
    cycles = Kept(0)

    @action(timeout="1h")
    def regulate(self) -> Iterator[str]:
        self.power = 5
        while self.power:
            time.sleep(0.02)
            yield "regulating"

        self.power = 7
        self.cycles += 1
