"""A ramp starts from the newest position that its bus has read."""

import contextlib
import socketserver
import threading
import time
from pathlib import Path

from harness import Site, until
from rigging import HEAD, good

import labkeeper

RESPONSE_S = 0.1
MAGNET = """
[devices.magnet]
segment = "hall"
driver = "line"
address = "127.0.0.1:{port}"
poll = "50ms"
timeout = "5s"
[devices.magnet.tags]
field = {{ ask = "FIELD?", type = "f64" }}
idle = {{ ask = "IDLE?", type = "bool", poll = "10s" }}
[devices.magnet.tags.target]
ask = "TARGET?"
write = "TARGET {{value}}"
type = "f64"
access = "rw"
poll = "10s"
position = "field"
verify = {{ readback = "field", tolerance = 0.01, timeout = "1h" }}
done = "idle"
safe = 0
safe_ramp = 0.01
"""


class Magnet(socketserver.StreamRequestHandler):
    """It was sent to zero at its panel, and its field is lower by one at each reading."""

    def handle(self) -> None:
        # The node is killed at the end of the test.
        with contextlib.suppress(ConnectionError):
            self.respond()

    def respond(self) -> None:
        for line in self.rfile:
            word, _, value = line.decode().strip().partition(" ")
            if word == "TARGET":
                self.server.leads.append(float(value) - self.server.field)
                continue

            time.sleep(RESPONSE_S)
            if word == "FIELD?":
                self.server.field -= 1
            responses = {"FIELD?": self.server.field, "TARGET?": 5000, "IDLE?": 0}
            self.wfile.write(f"{responses[word]}\n".encode())


def test_first_step_is_at_most_one_poll_behind_a_falling_field(tmp_path: Path) -> None:
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Magnet) as server:
        server.daemon_threads = True
        server.field = 5000
        server.leads = []
        threading.Thread(target=server.serve_forever, daemon=True).start()

        text = HEAD + MAGNET.format(port=server.server_address[1])
        with (
            Site(tmp_path, text, nodes=1) as site,
            labkeeper.connect(site.endpoints, timeout=60) as lab,
        ):
            good(lab, "hall/magnet/field")
            lab.set("hall/magnet/target", 0, wait="committed")
            until(lambda: server.leads, "the first step is written")

        server.shutdown()
    assert server.leads[0] <= 1
