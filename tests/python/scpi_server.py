"""PyVISA-sim's own SCPI supply, with its error queue, on a serial line. This file only carries its bytes.
Usage: scpi_server.py PATH, the name of its pseudo-terminal. Prints each line that it gets."""

import os
import sys
import tty

from pyvisa_sim.parser import get_devices

supply = get_devices("default.yaml", bundled=True)["GPIB0::4::INSTR"]
instrument, port = os.openpty()
tty.setraw(port)
os.symlink(os.ttyname(port), sys.argv[1])
with open(instrument, "r+b", buffering=0) as wire:
    for line in wire:
        print(line.decode().strip(), flush=True)
        supply.write(line)
        # Byte by byte, as on a slow line.
        while byte := supply.read()[0]:
            wire.write(byte)
