"""Measures the drivers: a large poll beside Python clients, a takeover beside Modbus, and the
detection of a lost server.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from statistics import median

import aioca
import asyncua
import peers
from harness import until
from served import site_toml
from support import reading, running_site

import labkeeper
import labkeeper.aio

TAGS, POLLS = 1_000, 30
DRIVERS = {"EPICS": peers.BaseIoc, "OPC UA": peers.Asyncua, "SECoP": peers.Frappy}


async def poll_times(
    endpoints: str, theirs: Callable[[], Awaitable[object]]
) -> tuple[float, float]:
    """Returns the median times in milliseconds. Labkeeper's includes the transfer of the readings
    to a Python client.
    """
    ours, others = [], []
    async with labkeeper.aio.connect(endpoints) as lab:
        for _ in range(POLLS):
            began = time.perf_counter()
            readings = await lab.measure("hall/dev/*")
            ours.append(time.perf_counter() - began)
            if sum(reading.is_good for reading in readings.values()) != TAGS:
                raise SystemExit("a poll had bad values")
            began = time.perf_counter()
            await theirs()
            others.append(time.perf_counter() - began)
    return 1e3 * median(ours), 1e3 * median(others)


def polls(directory: Path) -> Iterator[tuple[str, float, float]]:
    names = [f"v{number}" for number in range(TAGS)]

    async def with_aioca(endpoints: str) -> tuple[float, float]:
        times = await poll_times(
            endpoints,
            lambda: aioca.caget(
                [f"T:{name}" for name in names], format=aioca.FORMAT_TIME, timeout=20
            ),
        )
        aioca.purge_channel_caches()
        return times

    async def with_asyncua(endpoints: str) -> tuple[float, float]:
        async with asyncua.Client(f"opc.tcp://{peer.endpoint}/plc") as client:
            index = await client.get_namespace_index("urn:plc")
            nodes = [client.get_node(f"ns={index};s={name}") for name in names]
            return await poll_times(endpoints, lambda: client.read_attributes(nodes))

    directory.mkdir()
    (directory / "ioc.db").write_text(
        "".join(
            f'record(ai, "T:{name}") {{ field(VAL, "1") field(PINI, "YES") }}\n' for name in names
        )
    )
    # aioca searches at the default port.
    ioc = peers.BaseIoc(directory / "ioc", directory / "ioc.db", port=5064)
    for client, peer, compare in [
        ("aioca", ioc, with_aioca),
        ("asyncua", peers.Asyncua(directory / "plc", encrypts=False, more=TAGS), with_asyncua),
    ]:
        text = peer.site_toml('poll = "1h"', with_tags=False) + "".join(
            f'tags.{name} = {{ {peer.source(name)}, type = "f64" }}\n' for name in names
        )
        with peer, running_site(directory / client, text) as site:
            reading(site.lab, f"hall/dev/{names[-1]}")
            yield (
                f"One read of 1,000 tags, beside {client}, ms",
                *asyncio.run(compare(site.endpoints)),
            )


def takeover_seconds(
    directory: Path, text: str, secrets: Callable[..., None] | None, rounds: int
) -> float:
    """Returns the median time from the kill of the owner until a setpoint is verified."""
    seconds = []
    with running_site(directory, text, nodes=3, secrets=secrets) as site:
        level = until(
            lambda: [name for name in site.lab.get("**") if name.endswith("/level")],
            "the tags exist",
        )[0]
        for number in range(rounds):
            site.lab.set(level, 0, wait="verified")
            owner = site.owner("hall")
            # The loss of a leader adds an election of random length.
            if site.leader() is owner:
                site.cli(
                    "cluster",
                    "transfer",
                    next(node.name for node in site.nodes.values() if node is not owner),
                )
            time.sleep(3)
            with labkeeper.connect(
                ",".join(node.endpoint for node in site.nodes.values() if node is not owner),
                timeout=30,
            ) as lab:
                owner.kill()
                began = time.perf_counter()
                lab.set(level, number + 1, wait="verified")
                seconds.append(time.perf_counter() - began)
            owner.start()
    return median(seconds)


def takeovers(directory: Path, rounds: int) -> Iterator[tuple[str, float, float]]:
    modbus = takeover_seconds(directory / "modbus", site_toml(""), None, rounds)
    for name, kind in DRIVERS.items():
        with kind(directory / kind.driver / "peer") as peer:
            ours = takeover_seconds(directory / kind.driver, peer.site_toml(), peer.secrets, rounds)
        yield f"{name} takeover, beside Modbus, ms", 1e3 * ours, 1e3 * modbus


def lost_servers(directory: Path, rounds: int) -> Iterator[tuple[str, float]]:
    """Yields the longest time until the tags of a frozen server are bad."""
    for name, kind in DRIVERS.items():
        seconds, place = [], directory / kind.driver
        with (
            kind(place / "peer") as peer,
            running_site(
                place, peer.site_toml('poll = "1s"\ntimeout = "1s"'), secrets=peer.secrets
            ) as site,
        ):
            for number in range(rounds):
                reading(site.lab, "hall/dev/level")
                time.sleep(1 + number / rounds)
                peer.freeze()
                began = time.perf_counter()
                reading(site.lab, "hall/dev/level", "bad:")
                seconds.append(time.perf_counter() - began)
                peer.thaw()
        yield (
            f"The tags of a frozen {name} server are bad, with `poll` and `timeout` of 1 s",
            max(seconds),
        )
