"""Compares a set-and-measure sweep through Labkeeper with one through p4p and a softIOC:
`make measure-bench`.

It needs python/tests on its path, and runs the binary $LABKEEPER_BIN. The EPICS side runs in its
own virtual environment.
"""

import argparse
import json
import os
import platform
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from statistics import median

from harness import PROGRAM, Site, free_port, until

import labkeeper

HERE = Path(__file__).resolve().parent
SETPOINT, READBACK = "hall/psu/setpoint", "hall/psu/measured"
SITE = """
[site]
name = "Sweep"
failback = "off"
[segments.hall]
[devices.psu]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:PORT"
poll = "1s"
simulate = "bank"
[devices.psu.tags]
setpoint = { register = "holding:0", type = "u16", access = "rw", verify = { readback = "measured", tolerance = 0, timeout = "2s" } }
measured = { register = "input:0", type = "u16" }
"""  # noqa: E501
BASELINE = "p4p and softIOC: put, put to read again, get"

# Runs a sweep, and returns its duration in seconds and its number of stale points.
Sweep = Callable[[], tuple[float, int]]


def program_version() -> str:
    return str(json.loads(subprocess.check_output([PROGRAM, "--version", "--json"]))["version"])


def labkeeper_sweep(endpoint: str, points: int, read: str) -> tuple[float, int]:
    with labkeeper.connect(endpoint, timeout=60) as lab:

        def is_stale(value: int) -> bool:
            if read == "set_and_measure":
                reading = lab.set_and_measure({SETPOINT: value}, READBACK)
            else:
                lab.set(SETPOINT, value, wait="verified")
                reading = getattr(lab, read)(READBACK)
            return not reading.is_good or reading.value != value

        is_stale(0)
        began = time.perf_counter()
        stale = sum(is_stale(value) for value in range(1, points + 1))
        return time.perf_counter() - began, stale


def p4p_sweep(python: Path, env: dict[str, str], points: int, read: str) -> tuple[float, int]:
    output = subprocess.check_output(
        [python, HERE / "p4p_sweep.py", str(points), read], env=env, text=True
    )
    seconds, stale = json.loads(output.splitlines()[-1])
    return seconds, stale


@contextmanager
def soft_ioc(python: Path, modbus_port: int) -> Iterator[dict[str, str]]:
    """Runs the IOC on loopback, and yields the environment in which a client finds it."""
    env = dict(os.environ)
    # A port's reservation is a UDP socket, which would keep EPICS from using that port. The offset
    # selects an unreserved one.
    for name in ("PVA_SERVER", "PVA_BROADCAST", "CA_SERVER", "CA_REPEATER"):
        env[f"EPICS_{name}_PORT"] = str(free_port() + 10_000)
    for protocol in ("PVA", "CA"):
        env |= {
            f"EPICS_{protocol}_ADDR_LIST": "127.0.0.1",
            f"EPICS_{protocol}_AUTO_ADDR_LIST": "NO",
        }
        env |= {f"EPICS_{protocol}S_INTF_ADDR_LIST": "127.0.0.1"}
    command = [python, HERE / "ioc.py", str(modbus_port)]
    with subprocess.Popen(
        command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as ioc:
        if not any(line == "ready\n" for line in ioc.stdout or ()):
            raise SystemExit("the softIOC did not start")
        yield env


def start_site(stack: ExitStack, directory: Path, nodes: int) -> tuple[Site, int]:
    port = free_port()
    site = stack.enter_context(Site(directory, SITE.replace("PORT", str(port)), nodes=nodes))
    with labkeeper.connect(site.endpoints, timeout=60) as lab:
        until(
            lambda: any(reading.is_good for reading in lab.read_all("**").values()),
            "the device is read",
        )
    return site, port


def run_rounds(
    directory: Path, python: Path, points: int, rounds: int
) -> dict[str, list[tuple[float, int]]]:
    """Runs every sweep once per round, so that a load spike affects all of them."""
    with ExitStack() as stack:
        one, port = start_site(stack, directory / "one", 1)
        three, _ = start_site(stack, directory / "three", 3)
        owner = three.owner("hall")
        other = next(node for node in three.nodes.values() if node is not owner)
        env = stack.enter_context(soft_ioc(python, port))
        sweeps: dict[str, Sweep] = {
            BASELINE: partial(p4p_sweep, python, env, points, "measure"),
            "Labkeeper, one node: `set`, `measure`": partial(
                labkeeper_sweep, one.endpoints, points, "measure"
            ),
            "Labkeeper, three nodes, at the owner: `set`, `measure`": partial(
                labkeeper_sweep, owner.endpoint, points, "measure"
            ),
            "Labkeeper, three nodes, at another node: `set`, `measure`": partial(
                labkeeper_sweep, other.endpoint, points, "measure"
            ),
            "p4p and softIOC without the second read: put, get": partial(
                p4p_sweep, python, env, points, "get"
            ),
            "Labkeeper, one node, without the second read: `set`, `get`": partial(
                labkeeper_sweep, one.endpoints, points, "get"
            ),
        }
        # Version 0.3 does not have the single call.
        if not program_version().startswith("0.3."):
            places = {
                "one node": one.endpoints,
                "three nodes, at the owner": owner.endpoint,
                "three nodes, at another node": other.endpoint,
            }
            for place, endpoint in places.items():
                sweeps[f"Labkeeper, {place}: `set_and_measure`"] = partial(
                    labkeeper_sweep, endpoint, points, "set_and_measure"
                )
        results: dict[str, list[tuple[float, int]]] = {name: [] for name in sweeps}
        for number in range(1, rounds + 1):
            print(f"round {number} of {rounds}", flush=True)
            for name, sweep in sweeps.items():
                results[name].append(sweep())
        return results


def report(results: dict[str, list[tuple[float, int]]], points: int, rounds: int) -> str:
    rates = {
        name: points / median(seconds for seconds, _ in runs) for name, runs in results.items()
    }
    lines = [
        "| median | points/s | ratio to the first row | seconds for 100 points | stale points |",
        "|---|--:|--:|--:|--:|",
    ]
    for name, rate in rates.items():
        lines.append(
            f"| {name} | {rate:.0f} | {rate / rates[BASELINE]:.2f} | {100 / rate:.2f} | "
            f"{sum(n for _, n in results[name])} |"
        )
    processor = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    machine = (
        f"{processor[1] if processor else platform.machine()}, {len(os.sched_getaffinity(0))} "
        f"cores, load {os.getloadavg()[0]:.1f}"
    )
    peers = ", ".join((HERE.parent / "python/requirements.txt").read_text().split()).replace(
        "==", " "
    )
    versions = f"Labkeeper {program_version()}, Python {platform.python_version()}, {peers}"
    return "\n".join([*lines, "", f"{rounds} rounds of {points} points. {machine}; {versions}."])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--points", type=int, default=500, help="the points of one sweep")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument(
        "--epics-python",
        type=Path,
        default=HERE.parent / ".venv/bin/python",
        help="a Python with p4p and softioc",
    )
    parser.add_argument(
        "--write",
        type=Path,
        metavar="PAGE",
        help="write the results between their markers in this page",
    )
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        results = run_rounds(
            Path(directory), arguments.epics_python, arguments.points, arguments.rounds
        )
    print(text := report(results, arguments.points, arguments.rounds))
    if any(
        stale for name, runs in results.items() for _, stale in runs if name.startswith("Labkeeper")
    ):
        raise SystemExit("Labkeeper returned stale points")
    if arguments.write:
        begin, end = (
            "<!-- measure-bench: written by `make measure-bench` -->",
            "<!-- end of measure-bench -->",
        )
        page = arguments.write.read_text()
        arguments.write.write_text(
            f"{page[: page.index(begin)]}{begin}\n\n{text}\n\n{page[page.index(end) :]}"
        )


if __name__ == "__main__":
    main()
