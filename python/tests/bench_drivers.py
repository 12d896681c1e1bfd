"""Measures the recovery time of a Python driver after a fault, and counts late writes:
`make python-bench`.
"""

import argparse
import os
import re
import select
import signal
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from pathlib import Path

from harness import Site
from rigging import RIG, good, recorder, site_toml, tool, writes_late

import labkeeper
from labkeeper.driver.bench import Bench

ROUNDS, STOPS = 10, 100


def format_times(seconds: list[float]) -> str:
    return f"{statistics.median(seconds) * 1e3:.0f} ms, at most {max(seconds) * 1e3:.0f} ms"


def restart(lab: labkeeper.Lab, device: str, fault: str) -> float:
    """Returns the time from the exit of the process until a client gets a value from the new
    process.
    """
    pid = good(lab, f"hall/{device}/pid")
    with os.fdopen(os.pidfd_open(pid)) as pidfd:
        if fault == "kill":
            os.kill(pid, signal.SIGKILL)
        else:
            lab.run(f"hall/{device}/do", fault, wait="committed")
        select.select([pidfd], [], [])
    ended = time.monotonic()
    while lab.read(f"hall/{device}/pid").value == pid:
        time.sleep(0.005)
    return time.monotonic() - ended


def restarts(folder: Path) -> dict[str, str]:
    env = {"LABKEEPER_DRIVERS": str(folder / "drivers")}
    tool("install", RIG.folder, **env)
    rows, gaps = {}, []
    with (
        recorder() as instrument,
        recorder() as neighbour,
        Site(folder, "", nodes=1, env=env) as site,
    ):
        lab, polled = labkeeper.connect(site.endpoints), []
        neighbour.twin.answer = lambda sent: (
            polled.append(time.monotonic()) or b"0\n" * (sent == b"LEVEL?\n")
        )
        for fault, label in [
            ("kill", "killed"),
            ("hang", "hung"),
            ("segfault", "segmentation fault"),
        ]:
            print(label, file=sys.stderr)
            # Each round uses its own device, because the restart backoff doubles with each fault of
            # the same device.
            valve = "Valve", "own", {"settings": {"cable": instrument.address}, "timeout": "1s"}
            devices = {f"{fault}-{number}": valve for number in range(ROUNDS)}
            site.apply(site_toml(neighbour=("Valve", f"tcp://{neighbour.address}"), **devices))
            for device in (*devices, "neighbour"):
                good(lab, f"hall/{device}/pid")
            polled.clear()
            rows[f"{label}: from its exit to a new value at a client, {ROUNDS} times"] = (
                format_times([restart(lab, name, fault) for name in devices])
            )
            gaps += [later - earlier for earlier, later in pairwise(polled)]
    return rows | {
        "meanwhile, between two polls of a neighbour (configured: 100 ms)": format_times(gaps)
    }


def starts() -> dict[str, str]:
    times = []
    with Bench(RIG.folder, "Gauge", link="own") as bench:
        for _ in range(ROUNDS):
            bench.kill()
            began = time.monotonic()
            pid = bench.read("pid")
            times.append(time.monotonic() - began)
        resident = int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf(
            "SC_PAGE_SIZE"
        )
    return {
        "process start alone": format_times(times),
        "its resident memory": f"{resident / 1e6:.0f} MB",
    }


def late_writes() -> dict[str, str]:
    rows = {}
    for has_timer, label in [
        (True, "late writes of a process that is stopped between check and send"),
        (False, "the same without the timer"),
    ]:
        print(label, file=sys.stderr)
        with ThreadPoolExecutor(4) as pool:
            rows[label] = (
                f"{sum(pool.map(writes_late, [has_timer] * STOPS, [1.5] * STOPS))} of {STOPS}"
            )
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", type=Path, metavar="PAGE")
    page, load = parser.parse_args().write, os.getloadavg()[0]
    with tempfile.TemporaryDirectory() as folder:
        rows = restarts(Path(folder)) | starts() | late_writes()
    processor = (
        re.search(r"model name\s*: (.*)|$", Path("/proc/cpuinfo").read_text())[1]
        or os.uname().machine
    )
    begin, end = (
        "<!-- python drivers: written by `make python-bench` -->",
        "<!-- end of python drivers -->",
    )
    lines = [
        f"{begin}\n\n## Drivers in Python\n",
        (
            f"`make python-bench` on {os.cpu_count()} cores of {processor}, at a load of "
            f"{load:.1f}; Python {sys.version.split()[0]}."
        ),
        (
            "Times are medians. The target for a restart is 500 ms, of which 50 to 100 ms are the "
            "supervisor's first backoff.\n"
        ),
        "| a driver | |\n|---|---|",
        *(f"| {label} | {result} |" for label, result in rows.items()),
        f"\n{end}",
    ]
    print(section := "\n".join(lines))
    if page:
        before, found, rest = page.read_text().partition(begin)
        page.write_text(
            before + section + rest.partition(end)[2] if found else f"{before}\n{section}\n"
        )


if __name__ == "__main__":
    main()
