"""The programs and procedures that several tests run on the bench, and their tags."""

from collections.abc import Callable
from typing import Any

from labkeeper.program import Procedure, Program

TARGET, TEMPERATURE, RESISTANCE = (
    "furnace/oven/target",
    "furnace/oven/temperature",
    "hall/dmm/resistance",
)
GATE, BIAS, OUTPUT = "bench/dac/gate", "bench/smu/voltage", "bench/smu/output"
CURRENT, SHUTTER = "bench/smu/current", "bench/laser/flash"


class Anneal(Program):
    def run(self, lab):
        try:
            for t in (200, 400, 600):
                self.once(f"heat {t}", lab.set, TARGET, t, wait="verified")
                self.until(TEMPERATURE, lambda x, t=t: abs(x - t) < 2)
                self.sleep("1d")
                resistance = self.step(f"R at {t}", lambda: float(lab.measure(RESISTANCE)))
                self.once(f"log {t}", lab.run, "hall/logger/note", resistance)
        finally:
            self.once("off", lab.set, TARGET, 20)


def program(run, **attributes):
    return type("Procedure", (Program,), {"run": run, **attributes})


def phases(self, lab):
    if self.count < 1:
        self.once("heat", lab.set, TARGET, 400)
        self.until(TEMPERATURE, lambda x: x == 400)
        self.sleep("1h")
        self.count = 1
    self.sleep("2h")
    self.once("cool", lab.set, TARGET, 20)
    self.sleep("3h")


def counted(self, lab):
    while self.count < 3:
        self.sleep("2h")
        self.once(f"set {self.count}", lab.set, TARGET, self.count)
        self.count += 1


def counted_from_a_local(self, lab):
    first = self.count
    self.once("start", lab.set, TARGET, 1)
    for number in range(first, 3):
        self.sleep("2h")
        self.count = number + 1


def written_only(self, lab):
    for number in range(1, 7):
        self.once(f"set {number}", lab.set, TARGET, number)
        self.count = number
        self.sleep("1h")


def nested_steps(self, lab):
    for number in (1, 2):
        self.step(
            f"point {number}",
            lambda number=number: [
                self.once(f"set {number}", lab.set, TARGET, number).state,
                self.sleep("1h"),
            ],
        )
        for _ in range(2):
            self.sleep("1h")


def procedure(run: Callable[[Any], object], **attributes: object) -> Any:
    """Returns a class whose cleanup switches the output off."""
    defaults = {"run": run, "cleanup": lambda self: self.set(OUTPUT, False)}
    return type("Sweep", (Procedure,), defaults | attributes)
