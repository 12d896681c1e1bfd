"""A line instrument whose responses are one behind, judged by its own state."""

import contextlib
import socketserver
import threading

import pytest
from conftest import LONG_LEASE
from harness import Site, until
from rigging import HEAD

SITE = """
[devices.heater]
segment = "hall"
driver = "line"
address = "127.0.0.1:PORT"
line.identify = { ask = "ID?", expect = "^ACME" }
tags.temperature = { ask = "T?", type = "f64" }
tags.power = { ask = "P?", write = "P {value:.1}", type = "f64", access = "rw", safe = 0 }
[interlocks.hot]
stage = "interlock"
require = "hall/heater/temperature < 100"
tags = ["hall/heater/power"]
"""


class OneBehind(socketserver.StreamRequestHandler):
    def handle(self):
        if not self.server.keeps_response:
            self.server.previous = b"50\n"
        with contextlib.suppress(OSError):
            for line in map(bytes.strip, self.rfile):
                self.server.lines.append(line)
                if line.endswith(b"?"):
                    self.wfile.write(self.server.previous)
                    self.server.previous = {
                        b"ID?": self.server.identity,
                        b"SYST:ERR?": b'+0,"No error"\n',
                    }.get(line, b"50\n")


@pytest.fixture
def heater():
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), OneBehind) as server:
        server.lines, server.identity, server.previous, server.keeps_response = (
            [],
            b"OTHER\n",
            b"50\n",
            False,
        )
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def test_instrument_that_is_one_response_behind_gets_its_safe_value_if_it_is_the_right_one(
    heater, tmp_path
):
    with Site(
        tmp_path,
        HEAD + SITE.replace("PORT", str(heater.server_address[1])),
        nodes=1,
        node_toml=LONG_LEASE,
    ) as site:

        def is_alarmed():
            return any(
                alarm["active"]
                for alarm in site.json("alarms")["alarms"]
                if alarm["alarm"] == "system/not-safe/heater"
            )

        until(lambda: is_alarmed() and len(heater.lines) > 4, "the wrong instrument has been tried")
        assert set(heater.lines) == {b"ID?"}
        heater.identity = b"ACME\n"
        until(lambda: b"P 0.0" in heater.lines, "the safe value arrives")
        assert is_alarmed()


def test_scpi_instrument_that_stays_one_response_behind_across_connections_gets_its_safe_value(
    heater, tmp_path
):
    heater.identity, heater.keeps_response = b"ACME\n", True
    text = SITE.replace("PORT", str(heater.server_address[1])).replace('"line"', '"scpi"')
    with Site(tmp_path, HEAD + text, nodes=1, node_toml=LONG_LEASE):
        until(lambda: b"P 0.0" in heater.lines, "the safe value arrives")
