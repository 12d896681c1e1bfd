"""Test drivers that call their own setters, and an instrument that responds late, wrongly or not at
all.
"""

import contextlib
import os
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from labkeeper.driver import DeviceError, Driver, Twin, action, on, tag

# The runtime of version 0.3 also runs these classes.
USES_SETTERS = {"uses_setters": True} if on.__kwdefaults__ else {}


class Store(Twin):
    """`NAME?` returns a stored text, and `NAME text` stores one. Like a serial line, it sends a
    late response to the next connection.
    """

    def __init__(self) -> None:
        self.values = {"P": "0", "V": "12", "I": "3"}
        self.writes: list[str] = []
        self.is_late, self.owed = False, ""

    def answer(self, sent: bytes) -> bytes:
        name, _, text = sent.decode().strip().partition(" ")
        if not name.endswith("?"):
            self.values[name] = text
            self.writes.append(sent.decode().strip())
            return b""
        self.owed += f"{self.values[name[:-1]]}\n" if name[:-1] in self.values else ""
        if self.is_late:
            self.is_late = False
            return b""
        response, self.owed = self.owed, ""
        return response.encode()


class Connected(Driver):
    """With `cable`, it uses a socket that the runtime cannot see, like a vendor's library."""

    twin = Store

    def __init__(self, cable: str = "", timeout: float = 1) -> None:
        self.cable, self.timeout = cable, timeout

    def open(self) -> None:
        if self.cable:
            host, port = self.cable.split(":")
            self.socket = socket.create_connection((host, int(port)), self.timeout)

    def close(self) -> None:
        self.tell("LOCAL")
        if self.cable:
            self.socket.close()

    def tell(self, line: str) -> None:
        if self.cable:
            self.socket.sendall(f"{line}\n".encode())
        else:
            self.link.tell(line)

    def number(self, name: str) -> float:
        if not self.cable:
            return float(self.link.ask(f"{name}?"))
        self.tell(f"{name}?")
        line = b""
        while (byte := self.socket.recv(1)) not in (b"\n", b""):
            line += byte
        return float(line)

    @tag
    def pid(self) -> int:
        return os.getpid()


class Meter(Connected):
    @tag(poll=None)
    def volts(self) -> float:
        return self.number("V")

    @tag(poll=None)
    def amps(self) -> float:
        return self.number("I")


class Heater(Connected):
    last_demand = 0.0

    @tag
    def demand(self) -> float:
        return self.last_demand

    @on("hall/demand/level")
    def remember(self, reading: Any) -> None:
        self.last_demand = float(reading)

    @tag
    def sensor(self) -> float:
        return self.number("V")

    @tag(safe=0)
    def power(self) -> float:
        return self.number("P")

    @power.write
    def write_power(self, value: float) -> None:
        self.tell(f"P {value:g}")

    @on("hall/demand/level", **USES_SETTERS)
    def regulate(self, reading: Any) -> None:
        self.write_power(float(reading))

    @on("hall/demand/level")
    def bypass(self, reading: Any) -> None:
        self.tell(f"RAW {float(reading):g}")

    @action
    def boost(self) -> None:
        Heater.write_power(self, value=90)

    @action
    def boost_in_thread(self) -> bool:
        with ThreadPoolExecutor() as pool, contextlib.suppress(DeviceError):
            pool.submit(self.write_power, 90).result()
            return True
        return False

    @action(timeout="5min")
    def bake(self) -> Iterator[None]:
        try:
            while True:
                self.write_power(70)
                time.sleep(0.05)
                yield
        finally:
            self.write_power(0)
            self.tell("BAKED")


class Knob(Driver):
    value = 1.0

    @tag
    def level(self) -> float:
        return self.value

    @level.write
    def write_level(self, value: float) -> None:
        self.value = value
