"""Programs and actors that use one source. Their tests judge them by its writes."""

import ctypes
import enum
import logging
import os
import time

from labkeeper.driver import Driver, action, on, tag
from labkeeper.program import Actor, Kept, Procedure, Program, timer

VOLTS, OUTPUT, LEVEL = "hall/source/volts", "hall/source/output", "hall/source/level"


class Source(Driver):
    @tag(safe=0)
    def volts(self) -> float:
        return float(self.link.ask("volts?"))

    @volts.write
    def write_volts(self, value: float) -> None:
        self.link.ask(f"volts {value}")

    @tag
    def output(self) -> float:
        return float(self.link.ask("output?"))

    @output.write
    def write_output(self, value: float) -> None:
        self.link.ask(f"output {value}")

    @tag
    def level(self) -> float:
        return float(self.link.ask("gate?"))

    @action
    def reset(self) -> None:
        self.link.ask("volts 0")

    @tag(poll="1min")
    def is_idle(self) -> bool:
        return not float(self.link.ask("volts?"))


class Hold(Procedure):
    """Sets the source, and records a row before and after it is told to go on."""

    volts = Kept(1.0)
    output = Kept(1.0)
    go = Kept(False)
    declares = Kept(False)

    @property
    def held_outputs(self):
        return [VOLTS] if self.declares else []

    def run(self) -> None:
        self.set(OUTPUT, self.output)
        self.set(VOLTS, self.volts)
        self.record(volts=self.measure(VOLTS))
        self.until(self._tag_path("go"))
        self.record(volts=self.measure(VOLTS))

    def cleanup(self) -> None:
        self.set(VOLTS, 0)
        self.call(lambda: self.lab.set(OUTPUT, 0, wait="verified").state)


class Late(Procedure):
    declares = Kept(False)
    shares = Kept(False)

    @property
    def held_outputs(self):
        return ["hall/source/*"] if self.declares else []

    @property
    def shared_outputs(self):
        return ["**"] if self.shares else []

    def run(self) -> None:
        self.set("hall/pid/target", 9)
        self.set(VOLTS, 7)

    def cleanup(self) -> None:
        if not self.shares:
            self.call_action("hall/source/reset")
        self.set(VOLTS, 0)


class Released(Program):
    def run(self, lab):
        self.once("set", lab.set, VOLTS, 3, wait="verified")
        self.until("hall/first/go")


class Night(Procedure):
    fails = Kept(False)
    go = Kept(True)

    def inner(self) -> None:
        run = self.lab.start_run("hall/first", queue=True, key=f"night/{self.run_record()}")
        if self.fails:
            self.lab.until(VOLTS, near=1, within=0)
            raise RuntimeError("no helium")
        self.lab.wait_run(run)

    def run(self) -> None:
        self.set(VOLTS, 5)
        self.until("hall/night/go")
        self.call(self.inner)

    def cleanup(self) -> None:
        self.set(VOLTS, -1)


class Odd(Procedure):
    form = Kept("")

    def run(self) -> None:
        self.set(VOLTS, 5)
        if self.form == "crash in call":
            self.call(ctypes.string_at, 0)
        elif self.form == "crash":
            os._exit(1)
        elif self.form == "slow call":
            self.call(time.sleep, 50)
        elif self.form == "hash":
            for _ in self.with_progress([1]):
                logging.getLogger("odd").warning("%s", self.lab["hall/source"].volts.get())
                self.record(hash=str(hash("text")))
        elif self.form == "clock":
            self.record(at=time.monotonic())
        else:
            self.until("hall/source/is_idle", timeout="1s")

    def cleanup(self) -> None:
        self.set(VOLTS, 0)


class Phase(enum.Enum):
    IDLE = "idle"
    HOT = "hot"


class Pid(Actor):
    target = Kept(0.0)
    phase = Kept(Phase.IDLE)
    levels = Kept([0.0])
    calls = 0

    @timer(every="100ms")
    def control(self) -> None:
        self.calls += 1
        self.target = self.target
        if self.target == 666:
            os._exit(1)
        if self.target < 0:
            raise ArithmeticError("a negative target")

    @on(LEVEL)
    def follow(self, reading) -> None:
        if reading != self.levels[-1]:
            self.levels += [float(reading)]
        self.phase = {0: Phase.IDLE, 1: Phase.HOT}[int(reading)]

    @action
    def count(self) -> int:
        return self.calls

    @action(timeout="1min")
    def hold_idle(self):
        self.phase = Phase.IDLE
        while self.phase is Phase.IDLE:
            time.sleep(0.05)
            yield "idle"

    @action
    def halt(self) -> None:
        self.control.cancel()
