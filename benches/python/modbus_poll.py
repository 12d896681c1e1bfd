"""Reads 100 registers of one device after the other into a table of real numbers: what a script on somebody's desk does.
Usage: modbus_poll.py INTERVAL_US PORT...; 0 is as fast as it goes. Runs until it is ended."""

import itertools
import struct
import sys
import time

from pymodbus.client import ModbusTcpClient

devices = [ModbusTcpClient("127.0.0.1", port=int(port)) for port in sys.argv[2:]]
for device in devices:
    device.connect()
step = int(sys.argv[1]) / 1e6 / len(devices)
latest = {}
due = time.monotonic()
for device in itertools.cycle(devices):
    due += step
    if (early := due - time.monotonic()) > 0:
        time.sleep(early)
    words = device.read_holding_registers(0, count=100).registers
    latest[device] = struct.unpack(">50f", struct.pack(">100H", *words))
