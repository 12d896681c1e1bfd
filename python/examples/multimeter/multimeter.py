"""PyMeasure's Keithley 2000 as a device, over the node's link. Try it:
`labkeeper driver check examples/multimeter --sim`.
"""

from pymeasure.instruments.keithley import Keithley2000

from labkeeper.driver import Driver, Twin, tag


class MultimeterTwin(Twin):
    cycles = 1.0

    def answer(self, sent: bytes) -> bytes:
        match sent.split():
            case [b":READ?"]:
                return b"+1.23450000E+00\n"
            case [b":SENS:VOLT:NPLC?"]:
                return b"%+E\n" % self.cycles
            case [b":SENS:VOLT:NPLC", cycles]:
                self.cycles = float(cycles)
        return b""


class Multimeter(Driver):
    twin = MultimeterTwin

    def open(self) -> None:
        self.meter = Keithley2000(self.link.pymeasure())

    @tag(unit="V")
    def voltage(self) -> float:
        return float(self.meter.voltage)

    @tag(limits=(0.01, 10), poll="10s", tolerance=0.001)
    def cycles(self) -> float:
        """Integration time, in power line cycles"""
        return float(self.meter.voltage_nplc)

    @cycles.write
    def write_cycles(self, value: float) -> None:
        self.meter.voltage_nplc = value
