"""Measures how a site's costs grow from one year of records to ten: `make age-bench`.

It needs python/tests on its path, and runs the binary $LABKEEPER_BIN. The site is filled through
its API. Only the history has old times, because a node dates runs and audit entries itself.
"""

import argparse
import ctypes
import os
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median

from harness import ROOT, Site, free_port, http, until

import labkeeper
from labkeeper._records._runs import report_run, write
from labkeeper._rpc._session import make_id

SEGMENTS = ("hall", "cellar")
GROWTH = 10
# The records of a year. Ten years stay within the limits of runs and of the logbook.
YEAR = {"days": 365, "runs": 2_000, "notes": 2_000, "setpoints": 10_000}
# Enough concurrent requests to share the log's syncs. Each writer has its own tag.
WRITERS = 16
# One import must end within the timeout of the command line.
IMPORT_DAYS = 30
DAY_S = 86_400
# The longest wait for the nodes' work in the background.
PATIENCE_S = 900
# A node looks through its history files every five seconds.
IDLE_S = 5
# Less processor time than this cannot be told from the changes in the idle load.
NOISE_S = 0.05
PAGE_REQUESTS = 5
NODE_TOML = '[history]\nkeep = "3700d"'

HISTORY = "history?selector=*/*/level&points=600&from="
PAGES = {
    "tags": "tags?selector=**",
    "alarms": "alarms",
    "commands": "commands",
    "cluster": "cluster",
    "logbook": "logbook?limit=100",
    "logbook, a search without a match": "logbook?limit=100&search=absent",
    "audit log": "audit?limit=100",
    "runs": "runs/list?limit=100",
    "runs, a search without a match": "runs/list?limit=100&text=absent",
    "trend of a week": f"{HISTORY}-{7 * DAY_S * 1000}",
    "trend of a year": f"{HISTORY}-{365 * DAY_S * 1000}",
}


def progress(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {text}", file=sys.stderr)


def site_toml() -> str:
    lines = ["[site]", 'name = "Age"', 'failback = "off"']
    for segment in SEGMENTS:
        lines += [
            f"[segments.{segment}]",
            'description = "Room"',
            f"[devices.{segment}-plc]",
            f'segment = "{segment}"',
            'driver = "modbus-tcp"',
            f'address = "127.0.0.1:{free_port()}"',
            'poll = "1s"',
            'simulate = "bank"',
            'tags.level = { register = "input:100", type = "u16" }',
        ]
        for n in range(WRITERS):
            lines.append(f'tags.s{n} = {{ register = "holding:{n}", type = "u16", access = "rw" }}')
    return "\n".join(lines) + "\n"


def history_files(site: Site) -> int:
    """Returns the number of files with imported samples on the node that has the fewest."""
    folders = [node.data / "history/samples" for node in site.nodes.values()]
    return min(sum("+imported" in name for name in os.listdir(folder)) for folder in folders)


def add_history(site: Site, days: range) -> None:
    """Imports a sample an hour for each segment. The days are counted back from three days ago."""
    newest = (int(time.time()) // DAY_S - 3) * DAY_S
    header = ",".join(["time", *(f"{segment}/{segment}-plc/level" for segment in SEGMENTS)])
    file = site.dir / "history.csv"

    for first in range(0, len(days), IMPORT_DAYS):
        lines = [header]
        for day in reversed(days[first : first + IMPORT_DAYS]):
            for hour in range(24):
                moment = time.gmtime(newest - day * DAY_S + hour * 3600)
                stamp = time.strftime("%Y-%m-%dT%H:%M:%SZ", moment)
                lines.append(stamp + f",{day + hour}" * len(SEGMENTS))
        file.write_text("\n".join(lines) + "\n")
        site.cli("history", "import", file)


def wait_for_files(site: Site, days: int) -> None:
    def is_complete() -> bool:
        time.sleep(0.5)
        # The days that were imported last may stay in the history journal.
        return history_files(site) >= len(SEGMENTS) * (days - 2)

    until(is_complete, "each node has the history in files", PATIENCE_S)


def add_run(lab: labkeeper.Lab, number: int) -> None:
    start = write(
        lab._session,
        "StartRun",
        request_id=make_id(None),
        label=f"sample {number}",
        parameters=[{"name": "top", "value": {"number": number}}],
    )
    run = lab._execute(start).run
    lab._execute(report_run(lab._session, run.id, end="done"))


def add_note(lab: labkeeper.Lab, number: int) -> None:
    lab.note(f"Mounted sample {number}, and checked its contacts at room temperature.")


def add_setpoint(lab: labkeeper.Lab, number: int) -> None:
    lab.set(f"hall/hall-plc/s{number % WRITERS}", number % 60_000, wait="committed")


def fill(site: Site, numbers: dict[str, range]) -> None:
    def add_share(add: Callable[[labkeeper.Lab, int], None], kind: str, writer: int) -> None:
        for number in numbers[kind][writer::WRITERS]:
            add(lab, number)

    adders = {"runs": add_run, "notes": add_note, "setpoints": add_setpoint}
    with (
        labkeeper.connect(site.endpoints, timeout=60) as lab,
        ThreadPoolExecutor(WRITERS + 1) as pool,
    ):
        # The import runs beside the writers, because much of it waits for the disk.
        progress(f"importing {len(numbers['days'])} days")
        imported = pool.submit(add_history, site, numbers["days"])

        for kind, add in adders.items():
            progress(f"adding {len(numbers[kind])} {kind}")
            list(pool.map(partial(add_share, add, kind), range(WRITERS)))

        progress("waiting for the history files")
        imported.result()

    wait_for_files(site, numbers["days"].stop)


def processor_seconds(pid: int) -> float:
    """Reads the processor clock of a process. The times in /proc have steps of 10 ms."""
    clock = ctypes.c_int()
    if error := ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, os.strerror(error))
    return time.clock_gettime(clock.value)


def used_seconds(site: Site) -> dict[int, float]:
    """Returns the processor time of each running node, by its process id."""
    running = [node.process.pid for node in site.nodes.values() if node.is_running]
    return {pid: processor_seconds(pid) for pid in running}


def seconds_since(site: Site, before: dict[int, float]) -> float:
    return sum(used - before.get(pid, 0) for pid, used in used_seconds(site).items())


def used_cores(site: Site, seconds: float) -> float:
    """Returns the mean load of a running node during the next seconds."""
    before = used_seconds(site)
    began = time.perf_counter()
    time.sleep(seconds)
    return seconds_since(site, before) / (time.perf_counter() - began) / len(before)


def wait_until_idle(site: Site, cores: float) -> None:
    until(lambda: used_cores(site, 1) < cores, f"a node uses under {cores:.2f} cores", PATIENCE_S)


def settle(site: Site) -> None:
    """Waits for the merges and rollups. They mostly wait for the disk, so the load hides them."""

    def names() -> list[set[str]]:
        return [
            set(os.listdir(node.data / "history" / tier))
            for node in site.nodes.values()
            for tier in ("samples", "hours")
        ]

    def is_unchanged() -> bool:
        before = names()
        time.sleep(IDLE_S + 1)
        return names() == before

    progress("waiting for merges and rollups")
    until(is_unchanged, "the history files stay the same", PATIENCE_S)


def page_seconds(port: int, path: str) -> float:
    began = time.perf_counter()
    response, body = http(port, "GET", f"/api/v1/{path}")
    seconds = time.perf_counter() - began

    if response.status != 200:
        raise SystemExit(f"{path} has failed with {response.status}: {body.decode()}")
    return seconds


def measure_round(site: Site) -> dict[str, float]:
    """Returns the seconds of each measurement."""
    progress("measuring a round")
    idle_cores = used_cores(site, IDLE_S)
    results = {"an idle second of one node, processor time": idle_cores}

    port = site.leader().http_port
    for name, path in PAGES.items():
        times = [page_seconds(port, path) for _ in range(PAGE_REQUESTS)]
        results[f"page: {name}, wall time"] = median(times)

    def measure(name: str, work: Callable[[], object]) -> None:
        before = used_seconds(site)
        began = time.perf_counter()
        work()
        results[f"{name}, wall time"] = time.perf_counter() - began

        # The leader uses more than the mean, and two nodes remain after a takeover.
        wait_until_idle(site, 1.5 * idle_cores + 0.01)
        idle = idle_cores * len(used_seconds(site)) * (time.perf_counter() - began)
        results[f"{name}, processor time"] = max(0, seconds_since(site, before) - idle)

    owner = site.owner("hall")
    others = ",".join(node.endpoint for node in site.nodes.values() if node is not owner)

    def take_over() -> None:
        owner.kill()
        with labkeeper.connect(others, timeout=60) as lab:
            lab.set("hall/hall-plc/s0", time.time_ns() // 1_000_000 % 60_000, wait="verified")

    def start() -> None:
        owner.start()
        site.wait_for_sessions()

    unique = time.time_ns()
    measure("an edit", partial(site.apply, site.text.replace('"Room"', f'"Room {unique}"')))
    measure("a backup", partial(site.cli, "backup", site.dir / f"{unique}.lkb"))
    measure("a takeover", take_over)
    measure("a start", start)
    return results


def report(contents: list[dict[str, int]], results: list[dict[str, float]], rounds: int) -> str:
    lines = ["| | young site | old site | ratio |", "|---|--:|--:|--:|"]
    for name, count in contents[0].items():
        later = contents[1][name]
        lines.append(f"| {name} | {count} | {later} | {later / count:.1f} |")

    for name, young in results[0].items():
        old = results[1][name]
        is_net = name.endswith("processor time") and "idle" not in name
        floor = NOISE_S if is_net else 0
        cells = [
            f"{seconds * 1e3:.1f} ms" if seconds >= floor else f"under {floor * 1e3:.0f} ms"
            for seconds in (young, old)
        ]
        ratio = f"{old / young:.1f}" if min(young, old) > floor else ""
        lines.append(f"| {name} | {cells[0]} | {cells[1]} | {ratio} |")

    method = (
        f"Medians of {rounds} rounds on three nodes, with {len(os.sched_getaffinity(0))} cores at "
        f"a load of {os.getloadavg()[0]:.1f}. The processor time of a step is summed over the "
        "nodes until they are idle, and their idle load is subtracted. A takeover lasts from the "
        "kill of the owner to a verified setpoint, so it includes the lease. A start lasts until "
        f"the node can own segments. Each round requests each page {PAGE_REQUESTS} times from the "
        "leader, and takes the median. The backup has the site's state without the history."
    )
    return "\n".join([*lines, "", method])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for kind, count in YEAR.items():
        parser.add_argument(f"--{kind}", type=int, default=count, help="in the young site")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--write", type=Path, metavar="PAGE", help="also write to this page")
    arguments = parser.parse_args()

    year = {kind: getattr(arguments, kind) for kind in YEAR}
    if min(*year.values(), arguments.rounds) < 1 or not 3 <= arguments.days <= YEAR["days"]:
        parser.error("each count must be at least 1, and --days must be from 3 to 365")

    contents, results = [], []
    # The usual temporary directory may be in memory, where a sync costs nothing.
    with (
        tempfile.TemporaryDirectory(dir=ROOT / "target") as directory,
        Site(directory, site_toml(), node_toml=NODE_TOML) as site,
    ):
        site.wait_for_sessions()
        for segment in SEGMENTS:
            site.owner(segment)

        for first, last in ((0, 1), (1, GROWTH)):
            fill(site, {kind: range(first * n, last * n) for kind, n in year.items()})
            settle(site)
            rounds = [measure_round(site) for _ in range(arguments.rounds)]
            results.append({name: median(each[name] for each in rounds) for name in rounds[0]})

            counts = {kind: last * n for kind, n in year.items()}
            contents.append(counts | {"history files on each node": history_files(site)})

    text = report(contents, results, arguments.rounds)
    print(text)
    if arguments.write:
        begin, end = "<!-- age: written by `make age-bench` -->", "<!-- end of age -->"
        page = arguments.write.read_text()
        arguments.write.write_text(
            f"{page[: page.index(begin)]}{begin}\n\n{text}\n\n{page[page.index(end) :]}"
        )


if __name__ == "__main__":
    main()
