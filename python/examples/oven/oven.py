"""The driver that the examples of the Python API reference use. Try it:
`labkeeper driver check examples/oven --sim`.
"""

from collections.abc import Generator

from labkeeper import Reading
from labkeeper.driver import Driver, Twin, action, on, tag


class OvenTwin(Twin):
    temperature = 21.0
    target = 21.0

    def answer(self, sent: bytes) -> bytes:
        match sent.split():
            case [b"PV?"]:
                return b"%.1f\n" % self.temperature
            case [b"SL?"]:
                return b"%.1f\n" % self.target
            case [b"SL", value]:
                self.target = float(value)
            case [b"TEST?", _]:
                return b"ok\n"
            case [b"TRACE?"]:
                return b"#13\x15\x16\x18\n"
        return b""


class Oven(Driver):
    twin = OvenTwin

    @tag(unit="degC")
    def temperature(self) -> float:
        return float(self.link.ask("PV?"))

    @tag(unit="degC", limits=(0, 300), tolerance=0.1)
    def target(self) -> float:
        return float(self.link.ask("SL?"))

    @target.write
    def write_target(self, value: float) -> None:
        self.link.tell(f"SL {value:.1f}")

    @action(timeout="1min")
    def self_test(self) -> Generator[str, None, dict[str, str]]:
        results = {}
        for part in ("heater", "fan"):
            yield f"testing the {part}"
            results[part] = self.link.ask(f"TEST? {part}")
        return results

    @on("cryo/chiller-1/low_flow")
    def cooling_changed(self, is_low: Reading) -> None:
        if is_low:
            self.write_target(0)
