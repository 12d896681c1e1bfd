"""The Python driver of the model instrument, for all kinds of link."""

import contextlib
import os
import select
import socket
import struct
import time
from collections.abc import Generator

from labkeeper import Reading
from labkeeper.driver import DeviceError, Driver, Pushed, SerialLink, Tag, action, on, tag


class SocketPort:
    """The part of a pyserial port that `SerialLink` uses, so that the driver has no dependency to
    download.
    """

    in_waiting = 0

    def __init__(self, address: str, timeout: float) -> None:
        host, port = address.split(":")
        self._socket = socket.create_connection((host, int(port)), timeout)
        # Otherwise the kernel would still deliver the unsent bytes of a closed socket when a pulled
        # cable returns.
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.write, self.close = self._socket.sendall, self._socket.close

    def read(self, count: int) -> bytes:
        return self._socket.recv(1024) if count else b""

    def reset_input_buffer(self) -> None:
        while select.select([self._socket], [], [], 0)[0] and self._socket.recv(1024):
            pass


def number(name: str) -> Tag[float]:
    def get(self: Driver) -> float:
        response = self.link.ask(f"{name}?")
        if response == "CRASH":
            os._exit(1)
        return float(response)

    get.__name__ = name
    return tag(get)


class Model(Driver):
    heater, trim, target = number("heater"), number("trim"), number("target")
    power, position, sensor, counter = (
        number("power"),
        number("position"),
        number("sensor"),
        number("counter"),
    )
    stream = Pushed(float)

    def __init__(self, address: str = "", timeout: float = 1) -> None:
        self._address, self._timeout = address, timeout

    def open(self) -> None:
        if self._address:
            self.link = SerialLink(SocketPort(self._address, self._timeout))

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._write("local", 1)

    def _write(self, name: str, value: float) -> None:
        if (response := self.link.ask(f"{name} {value}")) != "OK":
            raise (DeviceError if response == "REFUSED" else OSError)(response)

    @tag
    def done(self) -> int:
        return int(self.link.ask("done?"))

    @tag
    def running(self) -> int:
        return int(self.link.ask("running?"))

    @heater.write
    def write_heater(self, value: float) -> None:
        self._write("heater", value)

    @trim.write
    def write_trim(self, value: float) -> None:
        self._write("trim", value)

    @target.write
    def write_target(self, value: float) -> None:
        self._write("target", value)

    @tag(stop="halt", poll="1min")
    def creep(self) -> float:
        return 0

    @creep.write(timeout="10min")
    def write_creep(self, value: float) -> None:
        """Waits like a library's setter, and never arrives."""
        while True:
            self._write("creep", value)
            time.sleep(0.2)

    @action
    def halt(self) -> None:
        self._write("halt", 1)

    @action
    def pulse(self) -> None:
        self._write("pulse", 1)

    @action
    def burst(self) -> None:
        """Pushes as many values as `trim` says, and then 0."""
        count = int(self.trim())
        for step in range(count):
            self.push("stream", -float(count + step))
        self.push("stream", 0.0)

    @action(timeout="10min")
    def bake(self) -> Generator[str, None, None]:
        """Keeps the heater on until it is stopped, and ignores refusals."""
        try:
            while True:
                with contextlib.suppress(DeviceError):
                    self.write_heater(33)
                time.sleep(0.1)
                yield "baking"
        finally:
            self._write("cleanup", 1)

    @action(timeout="10min")
    def block(self) -> None:
        """Switches the heater on, and does not return or yield while the sensor reads 0."""
        self.write_heater(44)
        while self.sensor() == 0:
            time.sleep(0.1)

    @on("plant/plc/demand")
    def regulate(self, reading: Reading) -> None:
        if reading.is_good and float(reading):
            self.write_heater(float(reading))
