"""Fixtures with the demo lab and an extra test rack: one node that tests share, and three nodes for
fault injection.
"""

import contextlib
import os
import socket

import pytest
from harness import (
    ROOT,
    Site,
    free_port,
    ignore_host_fonts_and_locale,
    is_listening,
    on_free_ports,
    until,
)
from network import Network
from rigging import HEAD, good, tool

import labkeeper
from labkeeper.driver._code import Code
from labkeeper.driver._site_file import tags, update_site
from labkeeper.testing._cluster import _port_reservations, release_ports

# Only test files get the details of a failed assertion by default.
pytest.register_assert_rewrite("hosted_heater", "terminal")

os.environ["QT_QPA_PLATFORM"] = "offscreen"
ignore_host_fonts_and_locale()

RACK = """
[devices.rack]
segment = "furnace"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "50ms"
timeout = "1s"
simulate = "bank"
[devices.rack.tags]
level = { register = "holding:0", type = "f64", access = "rw", unit = "V", limits = { min = -1000, max = 1000 } }
count = { register = "holding:4", type = "u64", access = "rw" }
mode = { register = "holding:8", type = "u16", access = "rw", labels = { 0 = "idle", 1 = "busy" } }
picky = { register = "holding:9", type = "u16", access = "rw", verify = { readback = "picky", tolerance = 0, timeout = "200ms" } }
blind = { register = "holding:10", type = "u16", access = "w" }
note = { register = "holding:12", type = "string(16)", access = "rw" }
leak = { register = "coil:0", type = "bool", access = "rw", alarms = [{ name = "wet", type = "equals", value = true, priority = "high" }] }
"""  # noqa: E501
LAB = (ROOT / "deploy/demo/site.toml").read_text().replace(
    'timeout = "300ms"', 'timeout = "1s"'
) + RACK
# For sites that need no fast failover. Their nodes must not lose their leases on a busy host.
LONG_LEASE = '[timing]\nlease = "10s"'


def settled(site):
    """Returns a client once every tag has been read."""
    lab = labkeeper.connect(site.endpoints, actor="ann", timeout=60)
    until(lambda: lab.get("**"), "the site is configured")
    until(
        lambda: all(
            reading.is_good or reading.access == "write" for reading in lab.get("**").values()
        ),
        "every tag is good",
    )
    return lab


@pytest.fixture(scope="module", autouse=True)
def _release_reserved_ports():
    """Each reservation holds a file descriptor, and pyserial cannot use one above 1,023."""
    earlier = set(_port_reservations)
    yield
    release_ports(set(_port_reservations) - earlier)


@pytest.fixture(scope="session", autouse=True)
def _isolate_from_developer_settings(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        for name in ("ENDPOINTS", "TOKEN", "TOKEN_FILE", "CA_FILE"):
            patch.delenv(f"LABKEEPER_{name}", raising=False)
        patch.setenv(
            "LABKEEPER_CREDENTIALS", str(tmp_path_factory.mktemp("config") / "credentials.toml")
        )
        yield


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with Site(
        tmp_path_factory.mktemp("site"), on_free_ports(LAB), nodes=1, node_toml=LONG_LEASE
    ) as site:
        yield site


@pytest.fixture
def lab(site):
    with settled(site) as lab:
        yield lab
    site.fault("rack", None)


@pytest.fixture
def three(tmp_path):
    """A site of three nodes behind proxies, so that a test can partition one."""
    with Network() as network, Site(tmp_path, on_free_ports(LAB), network=network) as site:
        site.network, site.lab = network, settled(site)
        yield site


@pytest.fixture(scope="module")
def optics(tmp_path_factory):
    """A site of one node with the spectrometer hall/spec, which has array tags."""
    directory, code = tmp_path_factory.mktemp("optics"), Code(ROOT / "python/tests/optics")
    env = {"LABKEEPER_DRIVERS": str(directory / "drivers")}
    tool("install", code.folder, **env)
    keys = {
        "segment": "hall",
        "driver": "python",
        "code": code.title,
        "digest": code.digest(),
        "class": "Spectrometer",
        "link": "own",
    }
    text, _ = update_site(
        HEAD, "spec", keys | {"poll": "100ms", "timeout": "20s"}, tags(code.load("Spectrometer"))
    )
    with Site(directory, text, nodes=1, node_toml=LONG_LEASE, env=env) as site:
        with labkeeper.connect(site.endpoints, timeout=60) as lab:
            good(lab, "hall/spec/wavelengths")
        yield site


@pytest.fixture
def port():
    """The demo's base port. Its other ports are reserved in the same way as by `free_port`."""
    for base in iter(free_port, None):
        others = range(base + 80, base + 120)
        with contextlib.ExitStack() as reservations:
            try:
                for other in others:
                    reservations.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(
                        ("127.0.0.1", other)
                    )
            except OSError:
                continue
            if not any(map(is_listening, others)):
                yield base
                return
