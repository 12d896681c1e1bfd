"""The site whose tags the tests of the EPICS servers use, and a minimal Channel Access client for
requests that real ones do not make.
"""

import itertools
import socket
import struct

from harness import on_free_ports
from support import HEAD

LONG_LABEL = "x" * 26
PUBLISH = (
    '[publish.all]\nepics = ["ca", "pva"]\n'
    'clients = [{ from = "127.0.0.1", writes = true }, { from = "127.0.0.2" }]\n'
)
RACK = f"""
[interlocks.door]
require = "hall/rack/door"
stage = "permit"
tags = ["hall/rack/heater", "hall/rack/laser"]

[devices.rack]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "50ms"
simulate = "bank"
[devices.rack.tags]
level = {{ register = "holding:0", type = "f64", access = "rw", unit = "V", decimals = 2, limits = {{ min = -1000, max = 1000 }} }}
big = {{ register = "holding:4", type = "u64", access = "rw" }}
count = {{ register = "holding:8", type = "i16", access = "rw", description = "A description that is longer than forty bytes" }}
mode = {{ register = "holding:9", type = "u16", access = "rw", labels = {{ 0 = "idle", 2 = "busy" }} }}
wordy = {{ register = "holding:10", type = "u16", labels = {{ 0 = "{LONG_LABEL}" }} }}
coded = {{ register = "holding:11", type = "u16", labels = {{ 0 = "none", 16 = "many" }} }}
note = {{ register = "holding:12", type = "string(60)", access = "rw" }}
field = {{ register = "holding:50", type = "f64", access = "rw", ramp = 1.0 }}
motor = {{ register = "holding:56", type = "u16", access = "rw", verify = {{ readback = "coded", tolerance = 0, timeout = "1h" }} }}
pulse = {{ register = "holding:54", type = "u16", access = "w", action = true }}
step = {{ register = "holding:57", type = "u16", access = "rw", action = true }}
chosen = {{ register = "holding:55", type = "u16", access = "rw", select = true }}
door = {{ register = "coil:0", type = "bool", access = "rw" }}
heater = {{ register = "coil:1", type = "bool", access = "rw", safe = false }}
laser = {{ register = "coil:2", type = "bool", access = "rw" }}
"""  # noqa: E501
LEVELS = '{ name = "range", type = "levels", lo = -5, hi = 70, hihi = 90, priority = "high" }'
RACK += f'warmth = {{ register = "holding:58", type = "f32", alarms = [{LEVELS}] }}\n'
# Each client has its own alarms, because an alarm that changes often is held as chattering.
for coil, (name, priority) in enumerate(
    itertools.product(("leak", "leak_libca", "leak_caproto", "leak_pvxs"), ("high", "low")), 3
):
    alarm = f'{{ name = "wet", type = "equals", value = true, priority = "{priority}" }}'
    RACK += (
        f'{name}_{priority} = {{ register = "coil:{coil}", type = "bool", access = "rw", alarms = '
        f"[{alarm}] }}\n"
    )


def site_toml(publish=PUBLISH):
    return HEAD + on_free_ports(RACK) + publish


def pv(name):
    return f"LK:hall:rack:{name}"


def tag(name):
    return f"hall/rack/{name}"


def message(command, data_type=0, count=0, first=0, second=0, payload=b""):
    payload += bytes(-len(payload) % 8)
    return struct.pack(">4H2I", command, len(payload), data_type, count, first, second) + payload


class RawCa:
    """One Channel Access connection."""

    def __init__(self, host="127.0.0.11", source="127.0.0.1"):
        self.socket = socket.create_connection((host, 5064), timeout=20, source_address=(source, 0))
        self._file = self.socket.makefile("rb")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._file.close()
        self.socket.close()

    def send(self, *fields, **named):
        self.socket.sendall(message(*fields, **named))

    def receive(self, wanted=None):
        """Returns the next message, or the next one with this command: command, type, count, both
        parameters and payload.
        """
        while len(header := self._file.read(16)) == 16:
            command, size, *fields = struct.unpack(">4H2I", header)
            received = (command, *fields, self._file.read(size))
            if wanted in (None, command):
                return received
        raise ConnectionResetError

    def channel(self, name):
        self.send(18, 0, 0, 1, 13, name.encode() + b"\0")
        return self.receive(18)[4]


def answering(name, source="127.0.0.1", wait=0.2, first_wait=None):
    """Broadcasts one search, and returns the addresses that answer. `first_wait` replaces `wait`
    until the first answer.
    """
    with socket.socket(type=socket.SOCK_DGRAM) as searcher:
        searcher.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        searcher.bind((source, 0))
        searcher.settimeout(first_wait or wait)
        searcher.sendto(
            message(0, 0, 13) + message(6, 5, 13, 1, 1, name.encode() + b"\0"),
            ("127.255.255.255", 5064),
        )
        found = []
        try:
            while True:
                found.append(searcher.recvfrom(2000)[1][0])
                searcher.settimeout(wait)
        except TimeoutError:
            return found
