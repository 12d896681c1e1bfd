"""Two text protocols. SCPI reports a refusal in its error queue. The other answers each line, and
the Python drivers also use it.
"""

import asyncio
from pathlib import Path

from ..instrument import ACTIONS, SETPOINTS, Fault, Instrument, Refused
from . import Keys, serve_requests

SCPI_KEYS: Keys = {"line": {"identify": {"ask": "*IDN?", "expect": "^MODEL"}}}
LINE_KEYS: Keys = {"line": SCPI_KEYS["line"] | {"reply": "^OK"}}


def source(name: str) -> Keys:
    if name in ACTIONS:
        return {"write": f"{name} 1"}
    return {"ask": f"{name}?"} | ({"write": f"{name} {{value}}"} if name in SETPOINTS else {})


def _execute(instrument: Instrument, line: str) -> str:
    if line == "*IDN?":
        return "MODEL,1"
    if line.endswith("?"):
        if instrument.faults.get(line[:-1]) is Fault.CRASHES_DRIVER:
            return "CRASH"
        return "FAULT" if (reading := instrument.read(line[:-1])) is None else str(reading)
    name, value = line.split()
    try:
        instrument.write(name, float(value))
    except Refused:
        return "REFUSED"
    return "OK"


async def serve_line(instrument: Instrument, port: int, _directory: Path) -> None:
    async def respond(reader: asyncio.StreamReader) -> bytes:
        return _execute(instrument, (await reader.readuntil()).decode().strip()).encode() + b"\n"

    await serve_requests(port, respond)


async def serve_scpi(instrument: Instrument, port: int, _directory: Path) -> None:
    errors: list[bytes] = []

    async def respond(reader: asyncio.StreamReader) -> bytes:
        line = (await reader.readuntil()).decode().strip()
        if line == "SYST:ERR?":
            return errors.pop() if errors else b'0,"No error"\n'
        response = _execute(instrument, line)
        if response == "REFUSED":
            errors.append(b'-221,"Settings conflict"\n')
        return response.replace("FAULT", "9.91E37").encode() + b"\n" if line.endswith("?") else b""

    await serve_requests(port, respond)
