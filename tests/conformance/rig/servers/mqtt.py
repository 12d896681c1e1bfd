"""A mosquitto broker, with the instrument as a client of MQTT 3.1.1. It publishes each change, and
confirms accepted commands.
"""

import asyncio
import contextlib
import json
import os
import time
from pathlib import Path

from harness import Process

from ..instrument import ACTIONS, SETPOINTS, Fault, Instrument, Refused
from . import Keys, mirror, spawn

KEYS: Keys = {"online": {"topic": "online", "is": "true"}, "request": {"topic": "set/request"}}
CONNECT, PUBLISH, RETAIN, SUBSCRIBE = 0x10, 0x30, 0x01, 0x82


def source(name: str) -> Keys:
    command = {"publish": f"set/{name}", "payload": '[{value},"{id}"]', "reply": {"topic": "reply"}}
    return (
        command
        if name in ACTIONS
        else {"topic": f"value/{name}", "json": "/0", "time": "/1"}
        | (command if name in SETPOINTS else {})
    )


def _text(text: str) -> bytes:
    return len(text).to_bytes(2) + text.encode()


async def serve(instrument: Instrument, port: int, directory: Path) -> None:
    broker = Process("mosquitto", directory, os.environ, port)
    # A user namespace has no other user to which the broker could change.
    (directory / "broker.conf").write_text(
        f"user root\nmax_queued_messages 0\nlistener {port} 127.0.0.1\nallow_anonymous true\n"
        "set_tcp_nodelay true\n"
    )
    broker.arguments = ["-c", directory / "broker.conf"]
    broker.start()
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    was_online = None

    # All packets have fewer than 128 bytes, so their length takes one byte.
    def send(kind: int, body: bytes) -> None:
        writer.write(bytes([kind, len(body)]) + body)

    async def update(name: str, value: float, fault: Fault | None) -> None:
        nonlocal was_online
        if (is_online := Fault.DISABLED not in instrument.faults.values()) != was_online:
            was_online = is_online
            send(PUBLISH | RETAIN, _text("online") + json.dumps(is_online).encode())
        if is_online:
            message = [None if fault is Fault.UNREADABLE else value, time.time()]
            send(PUBLISH | RETAIN, _text(f"value/{name}") + json.dumps(message).encode())

    async def execute(name: str, payload: bytes) -> None:
        if name == "request":
            return instrument.announce_all()
        value, command_id = json.loads(payload)
        with contextlib.suppress(Refused):
            instrument.write(name, float(value))
            await flush()
            send(PUBLISH, _text("reply") + command_id.encode())

    async def receive() -> None:
        while True:
            kind, length = await reader.readexactly(2)
            body = await reader.readexactly(length)
            if kind == PUBLISH:
                topic_end = 2 + body[1]
                await execute(body[2:topic_end].decode().removeprefix("set/"), body[topic_end:])

    # Protocol level 4, a clean session and no keep-alive. The subscription has the packet id 1 and
    # QoS 0.
    send(CONNECT, _text("MQTT") + b"\x04\x02\x00\x00" + _text("instrument"))
    send(SUBSCRIBE, b"\x00\x01" + _text("set/#") + b"\x00")
    flush = mirror(instrument, update)
    spawn(receive())
