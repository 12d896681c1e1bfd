"""A softIOC with interlocks. When a door register becomes 1, it writes 0 to that door's heater.

Usage: interlock_ioc.py DOOR_PORT FIRST_DOOR HEATER_PORT FIRST_HEATER COUNT POLL_MS. It prints
"ready" when it polls, and exits when its stdin is closed.
"""

import sys
import threading
import time
from functools import partial

from pymodbus.client import ModbusTcpClient
from softioc import asyncio_dispatcher, builder, softioc

door_port, first_door, heater_port, first_heater, count, poll_ms = map(int, sys.argv[1:])
reader = ModbusTcpClient("127.0.0.1", port=door_port)
writer = ModbusTcpClient("127.0.0.1", port=heater_port)
reader.connect()
writer.connect()


def write(register: int, value: int) -> None:
    response = writer.write_register(register, int(value), device_id=1)
    if response.isError():
        raise RuntimeError(str(response))


def poll() -> None:
    """Reads all doors with one request at a fixed rate, and processes those that have changed."""
    interval = poll_ms / 1000
    previous = [0] * count
    while True:
        time.sleep(interval - time.monotonic() % interval)
        values = reader.read_holding_registers(first_door, count=count, device_id=1).registers
        for door, value, before in zip(doors, values, previous, strict=True):
            if value != before:
                door.set(value)
        previous = values


builder.SetDeviceName("LAB")
doors = []
for n in range(count):
    doors.append(builder.longIn(f"DOOR{n}", initial_value=0, FLNK=f"LAB:TRIP{n}"))
    builder.records.calcout(
        f"TRIP{n}",
        INPA=f"LAB:DOOR{n} NPP",
        CALC="A",
        OOPT="When Non-zero",
        DOPT="Use OCAL",
        OCAL="0",
        OUT=f"LAB:HEATER{n} PP",
    )
    builder.longOut(
        f"HEATER{n}",
        initial_value=0,
        on_update=partial(write, first_heater + n),
        always_update=True,
    )
builder.LoadDatabase()
softioc.iocInit(asyncio_dispatcher.AsyncioDispatcher())
threading.Thread(target=poll, daemon=True).start()
print("ready", flush=True)
sys.stdin.read()
