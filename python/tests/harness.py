"""Real nodes and simulated devices for this repository's tests, built on `labkeeper.testing`. The
binary is $LABKEEPER_BIN.
"""

import json
import locale
import os
import re
import socket
import struct
import tomllib
import zipfile
from pathlib import Path
from unittest import SkipTest

from labkeeper.testing._cluster import (
    DEADLINE_S,
    Cluster,
    Process,
    free_port,
    http,
    is_listening,
    until,
)

__all__ = [
    "DEADLINE_S",
    "PROGRAM",
    "ROOT",
    "Process",
    "Site",
    "free_port",
    "http",
    "is_listening",
    "on_free_ports",
    "until",
]

ROOT = Path(__file__).resolve().parents[2]
PROGRAM = os.environ.get("LABKEEPER_BIN") or str(ROOT / "target/debug/labkeeper")
# The environment variables that override the paths of the released wheels.
WHEELS = {
    "0.2.0": "LABKEEPER_RELEASED_0_2_WHEEL",
    "0.3.0": "LABKEEPER_RELEASED_0_3_WHEEL",
    "0.4.0": "LABKEEPER_RELEASED_0_4_WHEEL",
    "0.5.0": "LABKEEPER_RELEASED_0_5_WHEEL",
}


def ignore_host_fonts_and_locale() -> None:
    """Gives this process and its children the same fonts, text encoding and number format on every
    host.
    """
    os.environ.update(LC_ALL="C.UTF-8", FONTCONFIG_FILE=str(ROOT / "python/tests/fonts.conf"))
    for name in (
        "LANGUAGE",
        "QT_FONT_DPI",
        "QT_QPA_PLATFORMTHEME",
        "QT_SCALE_FACTOR",
        "QT_STYLE_OVERRIDE",
    ):
        os.environ.pop(name, None)
    locale.setlocale(locale.LC_ALL, "")


def released_program(version):
    """Returns the binary of a release, or skips the test."""
    variables = {
        "0.3.0": "LABKEEPER_RELEASED_0_3",
        "0.4.0": "LABKEEPER_RELEASED_0_4",
        "0.5.0": "LABKEEPER_RELEASED_0_5",
    }
    chosen = os.environ.get(variables[version])
    built = ROOT / f"target/released/labkeeper-{version}"
    if not chosen and not built.exists():
        raise SkipTest(f"it needs version {version}; run `make released`")

    return chosen or str(built)


def old_package(version: str, folder: Path) -> dict[str, str]:
    """Unpacks a released wheel, and returns the environment in which Python imports it."""
    chosen, built = (
        os.environ.get(WHEELS[version]),
        ROOT / f"target/released/labkeeper-{version}-py3-none-any.whl",
    )
    if not chosen and not built.exists():
        raise SkipTest(f"it needs the wheel of version {version}; run `make released`")
    with zipfile.ZipFile(chosen or built) as archive:
        archive.extractall(folder / "released")
    return {"PYTHONPATH": str(folder / "released")}


def on_free_ports(site):
    return re.sub(r"127\.0\.0\.1:\d+", lambda _: f"127.0.0.1:{free_port()}", site)


class Site(Cluster):
    """A context manager that runs a site, and simulates the devices that have `simulate`.

    `node_toml` is appended to the [node] table. With `closed`, the site requires authentication and
    its admin is ann.
    """

    def __init__(
        self,
        directory,
        text,
        nodes=3,
        node_toml="",
        env=None,
        network=None,
        closed=False,
        program=PROGRAM,
    ):
        simulate = any(
            "simulate" in device for device in tomllib.loads(text).get("devices", {}).values()
        )
        names, proxy_for = (
            [f"lab-{letter}" for letter in "abcde"[:nodes]],
            network and network.proxy_for,
        )
        super().__init__(
            program,
            Path(directory),
            text,
            names,
            simulate=simulate,
            node_toml=node_toml,
            env=env,
            proxy_for=proxy_for,
            closed=closed,
        )

    def at(self, endpoint):
        return next(node for node in self.nodes.values() if node.advertised == endpoint)

    def wait_for_sessions(self):
        """Waits until every node can own segments."""
        until(
            lambda: (
                sum(bool(node["session"]) for node in self.status()["nodes"]) == len(self.nodes)
            ),
            "all nodes have sessions",
        )

    def write_register(self, device, address, value):
        """Changes a holding register of a simulated Modbus device, as another program or its front
        panel would.
        """
        host, port = tomllib.loads(self.text)["devices"][device]["address"].split(":")
        with socket.create_connection((host, int(port)), DEADLINE_S) as connection:
            request = struct.pack(">HHHBBHH", 1, 0, 6, 1, 6, address, value)
            connection.sendall(request)
            assert connection.recv(len(request)) == request

    def steps(self, device):
        """Returns the step counter of a simulated PLC."""
        high, low = json.loads(
            http(self.plant.port, "GET", f"/devices/{device}/registers/input/0?count=2")[1]
        )["values"]
        return high << 16 | low
