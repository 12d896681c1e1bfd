"""Measures how a site's costs grow from one year of records to ten: `make age-bench`.

It needs python/tests on its path, and runs the binary $LABKEEPER_BIN. The site is filled through
its API. Only the history has old times, because a node dates runs and audit entries itself.
"""

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median

from bench_computed import processor_seconds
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
    folders = [node.data / "history/samples" for node in site.nodes.values()]
    return sum(len(list(folder.glob("*.parquet"))) for folder in folders)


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

    # The newest imported days may stay in a journal.
    expected = len(SEGMENTS) * (days.stop - 2)
    until(lambda: history_files(site) >= expected, "the history is in files", PATIENCE_S)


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

    print(f"importing {len(numbers['days'])} days", file=sys.stderr)
    add_history(site, numbers["days"])

    adders = {"runs": add_run, "notes": add_note, "setpoints": add_setpoint}
    with labkeeper.connect(site.endpoints, timeout=60) as lab, ThreadPoolExecutor(WRITERS) as pool:
        for kind, add in adders.items():
            print(f"adding {len(numbers[kind])} {kind}", file=sys.stderr)
            list(pool.map(partial(add_share, add, kind), range(WRITERS)))


def used_seconds(site: Site) -> dict[int, float]:
    """Returns the processor time of each running node, by its process id."""
    running = [node.process.pid for node in site.nodes.values() if node.is_running]
    return {pid: processor_seconds(pid) for pid in running}


def seconds_since(site: Site, before: dict[int, float]) -> float:
    return sum(used - before.get(pid, 0) for pid, used in used_seconds(site).items())


def wait_until_idle(site: Site, idle_cores: float) -> None:
    def is_idle() -> bool:
        before = used_seconds(site)
        time.sleep(1)
        return seconds_since(site, before) < idle_cores

    until(is_idle, f"the nodes use less than {idle_cores} cores (--idle-cores)", PATIENCE_S)


def get_page(port: int, path: str) -> None:
    response, body = http(port, "GET", f"/api/v1/{path}")
    if response.status != 200:
        raise SystemExit(f"{path} has failed with {response.status}: {body.decode()}")


def measure_round(site: Site, idle_cores: float) -> dict[str, float]:
    """Returns the seconds of each measurement."""
    results: dict[str, float] = {}

    def measure(name: str, work: Callable[[], object]) -> None:
        before = used_seconds(site)
        began = time.perf_counter()
        work()
        results[f"{name}, wall time"] = time.perf_counter() - began

        wait_until_idle(site, idle_cores)
        results[f"{name}, processor time"] = seconds_since(site, before)

    owner = site.owner("hall")
    others = ",".join(node.endpoint for node in site.nodes.values() if node is not owner)

    def take_over() -> None:
        owner.kill()
        with labkeeper.connect(others, timeout=60) as lab:
            lab.set("hall/hall-plc/s0", time.time_ns() // 1_000_000 % 60_000, wait="verified")

    def start() -> None:
        owner.start()
        site.wait_for_sessions()

    wait_until_idle(site, idle_cores)
    unique = time.time_ns()
    measure("nothing", lambda: None)
    del results["nothing, wall time"]
    measure("an edit", partial(site.apply, site.text.replace('"Room"', f'"Room {unique}"')))
    measure("a backup", partial(site.cli, "backup", site.dir / f"{unique}.lkb"))
    measure("a takeover", take_over)
    measure("a start", start)

    port = site.leader().http_port
    for name, path in PAGES.items():
        began = time.perf_counter()
        get_page(port, path)
        results[f"page: {name}, wall time"] = time.perf_counter() - began
    return results


def report(contents: list[dict[str, int]], results: list[dict[str, float]], rounds: int) -> str:
    lines = ["| | young site | old site | ratio |", "|---|--:|--:|--:|"]
    for name, count in contents[0].items():
        later = contents[1][name]
        lines.append(f"| {name} | {count} | {later} | {later / count:.1f} |")

    for name, young in results[0].items():
        old = results[1][name]
        ratio = f"{old / young:.1f}" if young else ""
        lines.append(f"| {name} | {young * 1e3:.1f} ms | {old * 1e3:.1f} ms | {ratio} |")

    method = (
        f"Medians of {rounds} rounds on three nodes, with {len(os.sched_getaffinity(0))} cores at "
        f"a load of {os.getloadavg()[0]:.1f}. Processor time is summed over the nodes until they "
        'have been idle for a second. The row "nothing" shows that second. A takeover lasts from '
        "the kill of the owner to a verified setpoint, so it includes the lease. A start lasts "
        "until the node can own segments."
    )
    return "\n".join([*lines, "", method])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for kind, count in YEAR.items():
        parser.add_argument(f"--{kind}", type=int, default=count, help="in the young site")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument(
        "--idle-cores", type=float, default=0.15, help="the nodes together use less when idle"
    )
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
            rounds = [measure_round(site, arguments.idle_cores) for _ in range(arguments.rounds)]
            results.append({name: median(each[name] for each in rounds) for name in rounds[0]})

            counts = {kind: last * n for kind, n in year.items()}
            contents.append(counts | {"history files on all nodes": history_files(site)})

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
