"""Test drivers that misbehave on command, a twin that records what it receives, and programs that
crash at every step.
"""

import ctypes
import os
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

from labkeeper.driver import DeviceError, Driver, Link, Pushed, Twin, action, tag
from labkeeper.program import Computed, Kept, Program


class Recorder(Twin):
    def __init__(self):
        self.level, self.received, self.levels = b"0", [], []

    def answer(self, sent):
        if sent == b"LEVEL?\n":
            return self.level + b"\n"
        self.received.append(sent.decode().strip())
        if sent.startswith(b"LEVEL "):
            self.level = sent.split()[1]
            self.levels.append((time.monotonic(), float(self.level)))
        return b""


class Cable(Link):
    def __init__(self, address):
        super().__init__()
        self.socket = socket.create_connection(tuple(address.split(":")), 5)

    def _send(self, data, *, afresh):
        self.socket.sendall(data)

    def _receive(self):
        if data := self.socket.recv(100):
            return data
        raise ConnectionError("unplugged")


class Valve(Driver):
    twin = Recorder
    count = Pushed(int)

    def __init__(self, cable=""):
        self.cable, self.errors, self.child = cable, 0, 0

    def open(self):
        print("a print harms nothing")
        if self.cable:
            self.link = Cable(self.cable)
        self.link.tell("OPEN")
        self.push("count", 0)

    def stumble(self):
        if self.errors:
            self.errors -= 1
            raise OSError("a loose contact")

    @tag
    def pid(self) -> int:
        self.stumble()
        return os.getpid()

    @tag(limits=(0, 100))
    def level(self) -> float:
        self.stumble()
        return float(self.link.ask("LEVEL?"))

    @level.write
    def write_level(self, value: float) -> None:
        if value == 13:
            raise DeviceError("not thirteen")
        self.link.tell(f"LEVEL {value:g}")

    @action
    def do(self, what: str) -> None:
        match what.split():
            case ["bug"]:
                raise KeyError("a slip of the pen")
            case ["segfault"]:
                ctypes.string_at(0)
            case ["hang"]:
                time.sleep(600)
            case ["hold", seconds]:
                ctypes.PyDLL(None).sleep(int(seconds))
            case ["stumble", times]:
                self.errors = int(times)
            case ["flood"]:
                for count in range(20_001):
                    self.push("count", count)
            case ["child"]:
                what = str(
                    subprocess.Popen([sys.executable, "-c", "import time; time.sleep(120)"]).pid
                )
            case ["late"]:
                os.kill(os.getpid(), signal.SIGSTOP)
        self.link.tell(what)


class Gauge(Driver):
    @tag
    def pid(self) -> int:
        return os.getpid()

    @tag
    def missing(self) -> float | None:
        return None


class Mute(Driver):
    count = Pushed(int, poll="20ms")

    @tag
    def level(self) -> float:
        raise TimeoutError


class Sums(Computed):
    @tag
    def doubled(self) -> float:
        return 2 * float(self.lab.get("hall/valve/level"))

    @tag
    def of_missing(self) -> float:
        return float(self.lab.get("hall/gauge/missing"))


class Steps(Program):
    """Crashes once before each step and after the last, if it is given a directory in which to
    record the crashes.
    """

    rounds = Kept(0)
    goal = Kept(50.0)

    def __init__(self, deaths=""):
        self.deaths = deaths

    @tag
    def pid(self) -> int:
        return os.getpid()

    def die(self, where):
        if self.deaths and not Path(self.deaths, where).exists():
            Path(self.deaths, where).touch()
            os.kill(os.getpid(), signal.SIGKILL)

    def run(self, lab):
        self.die("first")
        self.once("first", lab.run, "hall/valve/do", "first")
        self.die("level")
        self.once("level", lab.set, "hall/valve/level", self.goal, wait="verified")
        self.die("until")
        self.until(
            "hall/valve/level", lambda level: level >= 50, timeout="2min" if self.goal else "200ms"
        )
        self.die("second")
        self.once("second", lab.run, "hall/valve/do", "second")
        self.die("end")
        self.rounds += 1


def unchecked_duration(default):
    """Lets a test make a run fail in its sleep. Released packages load this file too, and do not
    know `duration=False`.
    """
    kept = Kept(default)
    kept.keys.pop("duration", None)
    return kept


class Tidy(Program):
    """Switches on, waits, and sets `off` in a `finally`. With `pause`, the cleanup first waits for
    the level to fall below 9.
    """

    off = Kept(0.0)
    dwell = unchecked_duration("1h")
    pause = Kept(False)

    def __init__(self, cleanup_timeout="1min"):
        self.cleanup_timeout = cleanup_timeout

    @tag
    def pid(self) -> int:
        return os.getpid()

    def run(self, lab):
        try:
            self.once("on", lab.set, "hall/valve/level", 9, wait="verified")
            self.sleep(self.dwell)
        finally:
            if self.pause:
                self.until("hall/valve/level", lambda level: level < 9)
            self.once("off", lab.set, "hall/valve/level", self.off, wait="verified")
        self.once("after", lab.run, "hall/valve/do", "after")


class Anneal(Program):
    """Holds ten levels. It goes no higher than `limit`, so that a test can inject a fault at a
    chosen level.
    """

    dwell = unchecked_duration("300ms")
    limit = Kept(0)

    @tag
    def pid(self) -> int:
        return os.getpid()

    def run(self, lab):
        try:
            for level in range(1, 11):
                self.once(f"set {level}", lab.set, "hall/valve/level", level, wait="verified")
                self.until("hall/valve/level", lambda reading, level=level: reading == level)
                self.sleep(self.dwell)
                self.until("hall/steps/limit", lambda limit, level=level: limit > level)
        finally:
            self.once("off", lab.set, "hall/valve/level", 0, wait="verified")
