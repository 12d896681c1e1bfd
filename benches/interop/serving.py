"""Measures the EPICS servers: many tags beside softIocPVA, the completion of a put, and the return
of clients after a failure.
"""

import asyncio
import os
import socketserver
import struct
import subprocess
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from statistics import median
from unittest import mock

import aioca
from clients import Libca, Pvxs
from harness import until
from p4p.client.asyncio import Context
from served import PUBLISH, answering, pv, site_toml, tag
from support import HEAD, reading, running_site

import labkeeper.aio

DEVICES, REGISTERS, WINDOW_S = 100, 100, 10
NAMES = [
    f"LK:hall:d{device}:r{register}" for device in range(DEVICES) for register in range(REGISTERS)
]
# With more than three PVA monitors, softIocPVA and its clients need more than two cores.
TOOLS = {"CA": ("caget", "camonitor", 10), "PVA": ("pvget", "pvmonitor", 3)}


class CountingDevice(socketserver.StreamRequestHandler):
    """A Modbus device whose registers change at every read."""

    def handle(self) -> None:
        count = 0
        with suppress(ConnectionError):
            while request := self.rfile.read(12):
                count, size = (count + 1) % 65_521, 2 * int.from_bytes(request[10:])
                self.wfile.write(
                    request[:4]
                    + struct.pack(">H2sB", size + 3, request[6:8], size)
                    + count.to_bytes(2) * (size // 2)
                )


@contextmanager
def large_site(directory: Path) -> Iterator[int]:
    """Runs a node with all names, and yields its process id."""
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), CountingDevice) as devices:
        devices.daemon_threads = True
        threading.Thread(target=devices.serve_forever, daemon=True).start()
        text = f'{HEAD}{PUBLISH}[profiles.bank]\ndriver = "modbus-tcp"\npoll = "1s"\n'
        text += "".join(
            f'tags.r{n} = {{ register = "input:{n}", type = "u16", record = false }}\n'
            for n in range(REGISTERS)
        )
        for n in range(DEVICES):
            text += f'[devices.d{n}]\nsegment = "hall"\nprofile = "bank"\nunit_id = {n + 1}\n'
            text += f'address = "127.0.0.1:{devices.server_address[1]}"\n'
        with running_site(directory, text, epics=True) as site:
            reading(site.lab, f"hall/d{DEVICES - 1}/r0")
            yield site.nodes["lab-a"].process.pid
        devices.shutdown()


@contextmanager
def large_ioc(directory: Path) -> Iterator[int]:
    directory.mkdir()
    (directory / "ioc.db").write_text(
        "".join(
            f'record(calc, "{name}") {{ field(SCAN, "1 second") field(CALC, "VAL+1") }}\n'
            for name in NAMES
        )
    )
    with started(["softIocPVA", "-d", str(directory / "ioc.db")], directory / "log") as process:
        yield process.pid


@contextmanager
def started(command: list[str], output: Path) -> Iterator[subprocess.Popen[bytes]]:
    with (
        output.open("wb") as file,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=file, stderr=file) as process,
    ):
        try:
            yield process
        finally:
            process.kill()


def cpu_seconds(process_id: int) -> float:
    return sum(
        map(int, Path(f"/proc/{process_id}/stat").read_text().rpartition(")")[2].split()[11:13])
    ) / os.sysconf("SC_CLK_TCK")


def cpu_percent(process_id: int, seconds: float) -> float:
    before = cpu_seconds(process_id)
    time.sleep(seconds)
    return 100 * (cpu_seconds(process_id) - before) / seconds


def get_seconds(tool: str, names: list[str]) -> float:
    began = time.perf_counter()
    subprocess.run([tool, "-w", "60", *names], check=True, stdout=subprocess.DEVNULL)
    return time.perf_counter() - began


def monitor_load(directory: Path, process_id: int, tool: str, count: int) -> tuple[float, float]:
    """Returns the server's CPU load, and the updates that all monitors receive each second."""
    files = [directory / f"{tool}-{number}" for number in range(count)]

    def lines() -> list[int]:
        return [file.read_bytes().count(b"\n") for file in files]

    with ExitStack() as stack:
        for file in files:
            stack.enter_context(started([tool, "-w", "60", *NAMES], file))
            until(
                lambda file=file: file.read_bytes().count(b"\n") > len(NAMES),
                "the monitor has its first values",
            )
        time.sleep(2)
        before, began = sum(lines()), time.perf_counter()
        load = cpu_percent(process_id, WINDOW_S)
        return load, (sum(lines()) - before) / (time.perf_counter() - began)


def many_tags(directory: Path) -> Iterator[tuple[str, float, float]]:
    results: dict[str, list[float]] = {}
    for server, address in [(large_site, "127.0.0.11"), (large_ioc, "127.0.0.1")]:
        # pvAccessCPP refuses a host with only loopback, unless an interface is named.
        env = {
            "EPICS_CA_ADDR_LIST": address,
            "EPICS_PVA_ADDR_LIST": address,
            "EPICS_PVAS_INTF_ADDR_LIST": "127.0.0.1",
        }
        with (
            mock.patch.dict(os.environ, env),
            server(place := directory / server.__name__) as process_id,
        ):
            get_seconds("caget", NAMES[-1:])
            found = {"CPU without clients, % of a core": cpu_percent(process_id, 3)}
            for protocol, (get, monitor, count) in TOOLS.items():
                found[f"`{get}` of all, ms"] = 1e3 * median(
                    get_seconds(get, NAMES) for _ in range(3)
                )
                load, updates = monitor_load(place, process_id, monitor, count)
                found |= {
                    f"CPU with {count} `{monitor}`, % of a core": load,
                    f"{protocol} updates received per second": updates,
                }
        for name, value in found.items():
            results.setdefault(name, []).append(value)
    return ((f"10,000 tags: {name}", ours, theirs) for name, (ours, theirs) in results.items())


def puts(directory: Path, count: int = 300) -> Iterator[tuple[str, float, float]]:
    async def compare(endpoints: str) -> dict[str, float]:
        with Context("pva") as context:
            async with labkeeper.aio.connect(endpoints, actor="ann") as lab:
                calls: dict[str, Callable[[float], Awaitable[object]]] = {
                    "gRPC": lambda value: lab.set(tag("level"), value, wait="verified"),
                    "CA": lambda value: aioca.caput(pv("level:SP"), value, wait=True, timeout=20),
                    "PVA": lambda value: context.put(pv("level:SP"), value, wait=True),
                }
                times: dict[str, list[float]] = {name: [] for name in calls}
                for number in range(count):
                    for offset, (name, call) in enumerate(calls.items()):
                        began = time.perf_counter()
                        await call(number + offset / 4)
                        times[name].append(time.perf_counter() - began)
        aioca.purge_channel_caches()
        return {name: 1e3 * median(seconds) for name, seconds in times.items()}

    with running_site(directory, site_toml(), nodes=3, epics=True) as site:
        reading(site.lab, tag("level"))
        found = asyncio.run(compare(site.owner("hall").endpoint))
    return (
        (
            f"{name} put until completion, beside gRPC until `verified`, ms",
            found[name],
            found["gRPC"],
        )
        for name in ("CA", "PVA")
    )


def returning_clients(directory: Path, rounds: int) -> Iterator[tuple[str, float]]:
    """Yields the longest time from the kill of a client's node until its monitor has a good value
    again.
    """
    with running_site(directory, site_toml(), nodes=3, epics=True) as site:
        for kind in (Libca, Pvxs):
            seconds = []
            for _ in range(rounds):
                with closing(kind()) as client:
                    until(
                        lambda: answering(pv("level")) == [site.owner("hall").epics],
                        "the owner answers",
                    )
                    updates, owner = client.monitor(pv("level")), site.owner("hall")
                    until(lambda updates=updates: updates, "the monitor has a value")
                    owner.kill()
                    began, count = time.perf_counter(), len(updates)
                    until(
                        lambda updates=updates, count=count: any(
                            new["severity"] == 0 for new in updates[count:]
                        ),
                        "it is back",
                    )
                    seconds.append(time.perf_counter() - began)
                owner.start()
            yield (
                f"A {kind.__name__.lower()} monitor is back after its node is killed",
                max(seconds),
            )
