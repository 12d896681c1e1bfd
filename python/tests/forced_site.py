"""A site with the programs of `forced`, and a rack whose level has an interlock."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from conftest import LONG_LEASE
from harness import ROOT, Site, on_free_ports, until
from rigging import HEAD, tool

from labkeeper import Lab
from labkeeper.driver._code import Code
from labkeeper.driver._site_file import tags, update_site

LEVEL = "hall/rack/level"
RACK = """
[devices.rack]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "50ms"
timeout = "2s"
simulate = "bank"
[devices.rack.tags]
level = { register = "holding:0", type = "f64", access = "rw", safe = 0 }
may_continue = { register = "coil:0", type = "bool", access = "rw" }
lid = { register = "holding:8", type = "u16", access = "rw" }
[interlocks.lid]
stage = "interlock"
require = "hall/rack/lid == 0"
tags = ["hall/rack/level"]
"""


@contextmanager
def start_site(
    folder: Path,
    nodes: int = 3,
    rack: str = RACK,
    programs: tuple[str, ...] = ("Curve", "Decay", "Numbered"),
    **node_env: str,
) -> Iterator[Site]:
    code = Code(ROOT / "python/tests/forced")
    env = {"LABKEEPER_DRIVERS": str(folder / "drivers")}
    tool("install", code.folder, **env)

    text = on_free_ports(HEAD + rack)
    for name in programs:
        keys = {
            "segment": "hall",
            "driver": "python",
            "code": code.title,
            "digest": code.digest(),
            "class": name,
            "link": "none",
            "timeout": "20s",
        }
        text, _ = update_site(text, name.lower(), keys, tags(code.load(name)))

    with Site(folder, text, nodes=nodes, env=env | node_env, node_toml=LONG_LEASE) as running:
        running.wait_for_sessions()
        yield running


def wait_for_lid(lab: Lab, state: str) -> None:
    def has_state() -> bool:
        listed = lab._execute(lab._session.call("InterlockService/ListInterlocks"))
        return listed.interlocks[0].state == state

    until(has_state, f"the interlock is {state}")
