"""A standby's checks of a device with one connection. The kernel's counters of this network
namespace show which packets arrive.
"""

import os
from pathlib import Path

import pytest
from harness import Site, free_port, until
from support import HEAD, LONG_LEASE

DEVICE = """
[devices.plc]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:{port}"
simulate = "bank"
fence = "single_connection"
timeout = "20s"
tags.level = {{ register = "holding:0", type = "u16" }}
"""
PING_GROUPS = Path("/proc/sys/net/ipv4/ping_group_range")


def counter(file: str, table: str, name: str) -> int:
    names, values = (
        line.split()
        for line in Path("/proc/net", file).read_text().splitlines()
        if line.startswith(f"{table}:")
    )
    return int(values[names.index(name)])


def pings() -> int:
    return counter("snmp", "Icmp", "InEchos")


def handshakes() -> int:
    return counter("netstat", "TcpExt", "EmbryonicRsts")


def has_ping_without_handshake() -> bool:
    pings_before, handshakes_before = pings(), handshakes()
    until(lambda: pings() >= pings_before + 2, "a whole check has passed")
    return handshakes() == handshakes_before


@pytest.mark.quick
def test_standby_uses_pings_instead_of_handshakes_if_it_may(tmp_path: Path) -> None:
    before = handshakes()
    with Site(tmp_path, HEAD + DEVICE.format(port=free_port()), nodes=2, node_toml=LONG_LEASE):
        until(lambda: handshakes() >= before + 2, "the standby repeats its handshake")
        PING_GROUPS.write_text(f"{os.getgid()} {os.getgid()}")
        until(has_ping_without_handshake, "the standby only pings")
