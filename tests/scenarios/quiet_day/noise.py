"""Relays the Modbus requests of a simulated device, and makes one of its sensors noisy."""

import asyncio
import contextlib
import math
import struct
import time
from random import Random
from typing import NamedTuple

from harness import free_port
from running.receiver import CONNECTION_ENDS

HEADER_BYTES = 7
READ_INPUTS = 4
# Each cycle starts with a glitch. A glitch is far shorter than the delays of the demo's alarms.
CYCLE_READINGS = 15
GLITCH_READINGS_MAX = 5
# The slow polls of a busy host must not stretch a glitch into a real fault.
GLITCH_S_MAX = 1
# The connection breaks once in so many readings.
BREAK_READINGS = 200


class Sensor(NamedTuple):
    """An input register. All values are those that the device stores."""

    address: int
    layout: struct.Struct
    jitter: float
    glitches: tuple[float, ...]


class Reading(NamedTuple):
    time: float
    value: float


# The glitches pass every limit of the alarms `warm` and `hot`.
SENSORS = {
    "chiller-1": Sensor(0, struct.Struct(">f"), jitter=0.6, glitches=(31, 31, 36, math.nan)),
    "furnace-1": Sensor(15, struct.Struct(">h"), jitter=20, glitches=(610, 900)),
}


class NoisyLink:
    def __init__(self, device_address: str, sensor: Sensor) -> None:
        self.port = free_port()
        self.readings: list[Reading] = []
        self.has_glitches = True
        self._device_port = int(device_address.rpartition(":")[2])
        self._sensor = sensor
        self._random = Random(sensor.address)

    async def listen(self) -> None:
        self._server = await asyncio.start_server(self._relay, "127.0.0.1", self.port)

    async def _relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(*CONNECTION_ENDS), contextlib.closing(writer):
            responses, device = await asyncio.open_connection("127.0.0.1", self._device_port)
            with contextlib.closing(device):
                while True:
                    request = await _read_frame(reader)
                    device.write(request)
                    response = await _read_frame(responses)
                    self._disturb(request, response)
                    writer.write(response)

    def _disturb(self, request: bytearray, response: bytearray) -> None:
        first, count = struct.unpack_from(">HH", request, HEADER_BYTES + 1)
        index = self._sensor.address - first
        if response[HEADER_BYTES] != READ_INPUTS or not 0 <= index < count:
            return

        # The registers follow the function code and the byte count.
        offset = HEADER_BYTES + 2 + 2 * index
        (exact,) = self._sensor.layout.unpack_from(response, offset)
        noisy = type(exact)(self._noisy(exact))
        self._sensor.layout.pack_into(response, offset, noisy)

        self.readings.append(Reading(time.monotonic(), noisy))
        if self.has_glitches and len(self.readings) % BREAK_READINGS == 0:
            raise ConnectionResetError

    def _noisy(self, exact: float) -> float:
        cycle, position = divmod(len(self.readings), CYCLE_READINGS)
        age_s = time.monotonic() - self.readings[-position].time if position else 0
        is_glitch = position <= cycle % GLITCH_READINGS_MAX and age_s < GLITCH_S_MAX
        if self.has_glitches and is_glitch:
            glitches = self._sensor.glitches
            return glitches[cycle % len(glitches)]

        return exact + self._random.uniform(-1, 1) * self._sensor.jitter


async def _read_frame(reader: asyncio.StreamReader) -> bytearray:
    header = await reader.readexactly(HEADER_BYTES)
    _, _, length, _ = struct.unpack(">HHHB", header)
    return bytearray(header + await reader.readexactly(length - 1))
