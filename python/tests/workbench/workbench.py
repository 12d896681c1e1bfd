"""A source meter and a gate voltage, and programs that use them."""

import time

from labkeeper import Lab
from labkeeper._procedures import _step_log
from labkeeper.driver import Driver, action, tag
from labkeeper.program import Kept, Procedure, Program

OUTPUT, VOLTAGE, CURRENT = "bench/smu/output", "bench/smu/voltage", "bench/smu/current"
TRACE, GATE = "bench/smu/trace", "bench/dac/gate"


class Smu(Driver):
    @tag
    def output(self) -> bool:
        return bool(float(self.link.ask("output?")))

    @output.write
    def write_output(self, value: bool) -> None:
        self.link.ask(f"output {int(value)}")

    @tag(unit="V", tolerance=1e-9)
    def voltage(self) -> float:
        return float(self.link.ask("voltage?"))

    @voltage.write
    def write_voltage(self, value: float) -> None:
        self.link.ask(f"voltage {value}")

    @tag(unit="A", poll=None)
    def current(self) -> float:
        return float(self.link.ask("current?"))

    @tag(unit="A", poll=None)
    def trace(self) -> list[float]:
        return [float(self.link.ask("current?"))] * 5_000

    @action
    def double(self, number: float) -> float:
        return 2 * number


class Dac(Driver):
    @tag(unit="V", tolerance=1e-9)
    def gate(self) -> float:
        return float(self.link.ask("gate?"))

    @gate.write
    def write_gate(self, value: float) -> None:
        self.link.ask(f"gate {value}")


class NamedCurve(Program):
    """Measures outside its steps, as the manual of version 0.4 did."""

    go = Kept(False)

    def run(self, lab: Lab) -> None:
        self.once("offset", lab.set, VOLTAGE, 1, wait="verified")
        offset = float(lab.measure(CURRENT))
        for volts in (2, 3):
            self.once(f"set {volts}", lab.set, VOLTAGE, volts, wait="verified")
            readings = lab.measure([CURRENT, VOLTAGE])
            self.record(current=readings[CURRENT] - offset, trace=lab.measure(TRACE))
        self.once("off", lab.set, OUTPUT, False, wait="verified")
        self.until("bench/program/go")
        self.record(current=offset)


class Traces(Procedure):
    go = Kept(False)

    def run(self) -> None:
        total = self.run_action("bench/smu/double", arguments={"number": 50})
        for volts in (2, 3):
            self.set(VOLTAGE, volts)
            trace = self.measure(TRACE)
            self.record(trace=trace)
            total += trace.to_numpy()[-1]
        self.set(OUTPUT, False)
        self.until("bench/program/go")
        self.record(total=total)


class UnrecordedTrace(Procedure):
    go = Kept(False)

    def run(self) -> None:
        self.set(VOLTAGE, 1)
        dark = self.measure(TRACE).to_numpy()
        self.set(VOLTAGE, 3)
        trace = self.measure(TRACE).to_numpy()
        trace -= dark
        called = self.call(lambda: self.lab.measure(TRACE) - dark)
        self.until("bench/program/go")
        self.record(difference=trace)
        self.record(difference=called)

    def cleanup(self) -> None:
        self.set(OUTPUT, False)


class Ramp(Procedure):
    go = Kept(False)

    def run(self) -> None:
        self.set(GATE, 1, ramp_per_s=2)
        self.record(gate=self.measure(GATE))

        self.set(GATE, 100, ramp_per_s=0.1, wait="committed")
        self.record(gate=self.measure(GATE))
        self.until("bench/program/go")
        self.record(gate=self.measure(GATE))
        self.sleep("1h")

    def cleanup(self) -> None:
        self.set(GATE, 0)


class LongSweep(Procedure):
    go = Kept(False)

    def run(self) -> None:
        # A thousand steps with their own entries would take half a minute.
        _step_log.LISTED_STEPS_MAX = 10

        for point in range(80):
            self.set(VOLTAGE, point)
            self.record(current=self.measure(CURRENT))

        began = self.call(time.time)
        self.until("bench/program/go", timeout="10min")
        self.record(waited=self.call(time.time) - began)
