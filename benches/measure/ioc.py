"""A softIOC for one Modbus device. Usage: ioc.py MODBUS_PORT. Prints "ready" when it serves, and
exits when its stdin is closed.

A put to LAB:SET writes the setpoint, reads the readback into LAB:MEASURED, and completes. A put to
LAB:READ only reads.
"""

import sys

from pymodbus.client import ModbusTcpClient
from softioc import asyncio_dispatcher, builder, softioc

client = ModbusTcpClient("127.0.0.1", port=int(sys.argv[1]))
client.connect()


def read(_: int) -> None:
    measured.set(client.read_input_registers(0, count=1, device_id=1).registers[0])


def write(value: int) -> None:
    response = client.write_register(0, value, device_id=1)
    if response.isError():
        raise RuntimeError(str(response))
    read(value)


builder.SetDeviceName("LAB")
# An input record would be updated asynchronously, possibly after the put has completed.
measured = builder.longOut("MEASURED", initial_value=0)
builder.longOut("SET", initial_value=0, on_update=write, blocking=True, always_update=True)
builder.longOut("READ", initial_value=0, on_update=read, blocking=True, always_update=True)
builder.LoadDatabase()
softioc.iocInit(asyncio_dispatcher.AsyncioDispatcher())
print("ready", flush=True)
sys.stdin.read()
