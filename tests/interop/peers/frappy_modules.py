"""The modules of a SECoP node of frappy."""

import time
from pathlib import Path

from frappy.core import BUSY, DISABLED, ERROR, IDLE, Command, Drivable, Parameter, Readable
from frappy.datatypes import (
    ArrayOf,
    BoolType,
    EnumType,
    FloatRange,
    IntRange,
    ScaledInteger,
    StatusType,
    StringType,
)
from frappy.errors import HardwareError, IsBusyError


class Variables(Readable):
    level = Parameter("Helium level", FloatRange(0, 100, unit="K"), default=20, readonly=False)
    writes = Parameter("", IntRange(), default=0)
    pulses = Parameter("", IntRange(), default=0)
    count = Parameter("", IntRange(), default=7, readonly=False)
    flag = Parameter("", BoolType(), default=False, readonly=False)
    mode = Parameter("", EnumType(off=0, heat=1, cool=2), default=0, readonly=False, export="_mode")
    note = Parameter("", StringType(maxchars=100, isUTF8=True), default="idle", readonly=False)
    trace = Parameter("", ArrayOf(FloatRange(), 0, 10), default=[1.5, 2.5, 3.5])
    scaled = Parameter("", ScaledInteger(0.1, 0, 10), default=0, readonly=False)
    major = Parameter("", FloatRange(), default=9.5)
    broken = Parameter("", FloatRange())
    denied = Parameter("", FloatRange(), default=1)

    def write_level(self, value):
        self.writes += 1
        return value

    def read_broken(self):
        raise HardwareError("the sensor is unplugged")

    @Command()
    def pulse(self):
        """Counts"""
        self.pulses += 1

    @Command()
    def glitch(self):
        """Shows a fault code until it returns"""
        count, self.count = self.count, 101
        self.count = count


class Magnet(Drivable):
    """It is busy from a new target until the command `finish`, and meanwhile refuses another
    one.
    """

    value = Parameter("Field", FloatRange(unit="T"), default=0)
    target = Parameter("Target field", FloatRange(-5, 5, unit="$"), default=0)
    # It pushes its changes, and has no poller.
    pollinterval = Parameter(export=False)
    was_busy = Parameter("Whether it has refused a target", BoolType(), default=False)

    def write_target(self, value):
        if self.isBusy():
            self.was_busy = True
            raise IsBusyError("the field is ramping")
        self.status = BUSY, "ramping"
        return value

    @Command(BoolType())
    def finish(self, has_quenched):
        """Ends the ramp"""
        self.value = self.target
        self.status = (ERROR, "quench") if has_quenched else (IDLE, "")

    @Command
    def quench(self):
        """Loses the field, and keeps the target"""
        self.value = 0

    @Command
    def fail(self):
        """Reports the quench"""
        self.status = ERROR, "quench"

    def stop(self):
        """Stays at the present field"""
        self.target, self.status = self.value, (IDLE, "")


class Stage(Drivable):
    """It moves only at `go`, and an obstacle stops it at 5."""

    value = Parameter("Position", FloatRange(), default=0)
    target = Parameter("Target position", FloatRange(0, 10), default=0)
    status = Parameter(datatype=StatusType(Drivable, "DISABLED"))
    pollinterval = Parameter(export=False)

    @Command()
    def go(self):
        """Starts the move"""
        self.value = min(self.target, 5)

    @Command(FloatRange(min=0))
    def dwell(self, seconds: float) -> None:
        """Shows its argument as the value, and replies late"""
        self.value = seconds
        time.sleep(seconds)

    @Command(result=BoolType())
    def home(self):
        """Fails, and switches the drive off"""
        self.status = DISABLED, "no reference mark"
        return False


class Gauge(Readable):
    """Each reading exceeds the last by `step`. Its poller hangs while the file `path` exists."""

    path = Parameter("", StringType())
    step = Parameter("", FloatRange(), default=1)

    def read_value(self) -> float:
        while Path(self.path).exists():
            time.sleep(0.05)
        return self.value + self.step


class Supply(Drivable):
    """It moves at `go`, and is busy until it reaches 0. It fails at a target below `floor`."""

    value = Parameter("Current", FloatRange(), default=5)
    target = Parameter("Target current", FloatRange(0, 10), default=5)
    floor = Parameter("", FloatRange(), default=0, readonly=False)
    largest_move = Parameter("", FloatRange(), default=0)
    pollinterval = Parameter(export=False)

    @Command()
    def go(self) -> None:
        """Starts the move"""
        if self.target < self.floor:
            self.status = ERROR, "the supply has tripped"
            return

        self.largest_move = max(self.largest_move, abs(self.target - self.value))
        self.value = self.target
        self.status = (BUSY, "ramping") if self.value else (IDLE, "")
