"""Measures one point of a `Procedure` under `labkeeper dev`, and compares it with a release and
with QCoDeS: `make point-bench`.

It needs python/tests on its path, and runs the binary $LABKEEPER_BIN. A point sets a source,
measures a meter and records both. The instruments answer at once, so only the overhead is measured.
After its first 1,000 steps, a run needs one commit less for a point. `--points 5000` shows that.
"""

import argparse
import importlib.metadata
import importlib.util
import io
import json
import os
import platform
import re
import subprocess
import sys
import tempfile
import time
import zipfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, redirect_stdout
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

import numpy
from harness import PROGRAM, ROOT, free_port, http, until

import labkeeper
from labkeeper._dev.node import HTTP_OFFSET, STOP_S

FILES = {
    "source.py": """\
from labkeeper.driver import Driver, tag

class Source(Driver):
    value = 0.0

    @tag(unit="V")
    def voltage(self) -> float:
        return self.value

    @voltage.write
    def write_voltage(self, value):
        self.value = value
""",
    "meter.py": """\
from labkeeper.driver import Driver, tag

class Meter(Driver):
    @tag(unit="A")
    def current(self) -> float:
        return 1e-9
""",
    "sweep.py": """\
from labkeeper.program import Kept, Procedure

class Sweep(Procedure):
    points = Kept(1)

    def run(self):
        for point in range(self.points):
            self.set("bench/source/voltage", point / 1000)
            self.record(gate=(point / 1000, "V"), current=self.measure("bench/meter/current"))
""",
}
DEV_ARGUMENTS = ["source.py", "--link", "own", "meter.py", "--link", "own", "sweep.py"]
RELEASED = ROOT / "target/released"
# A start takes seconds. This leaves room for a busy host.
PATIENCE_S = 60
COUNTERS = ("labkeeper_raft_applied_index", "labkeeper_log_sync_seconds_count")


@dataclass(frozen=True)
class Cost:
    """The mean cost of a point in one sweep."""

    time_ms: float
    entries: float | None = None
    log_syncs: float | None = None


Sweep = Callable[[], Cost]


def program_version(program: Path) -> str:
    return str(json.loads(subprocess.check_output([program, "--version", "--json"]))["version"])


def read_counters(port: int) -> list[float]:
    _, body = http(port + HTTP_OFFSET, "GET", "/metrics")
    values = dict(line.rsplit(" ", 1) for line in body.decode().splitlines() if line)
    return [float(values[name]) for name in COUNTERS]


@contextmanager
def dev(folder: Path, program: Path, package: Path) -> Iterator[int]:
    """Runs `labkeeper dev` with the package in that directory, and yields its gRPC port."""
    folder.mkdir()
    for name, text in FILES.items():
        (folder / name).write_text(text)

    env = os.environ | {"LABKEEPER_PYTHON": sys.executable, "PYTHONPATH": str(package)}
    log = folder / "output"
    command = [str(program), "dev", *DEV_ARGUMENTS, "--port", str(free_port())]
    with (
        log.open("w") as output,
        subprocess.Popen(command, cwd=folder, env=env, stdout=output, stderr=output) as process,
    ):

        def find_start() -> re.Match[str] | None:
            if process.poll() is not None:
                raise SystemExit(f"{program} dev has exited:\n{log.read_text()}")
            return re.search(r"(?s)http://127\.0\.0\.1:(\d+).*bench/sweep runs", log.read_text())

        try:
            yield int(until(find_start, "dev runs the sweep", PATIENCE_S)[1]) - HTTP_OFFSET
        finally:
            process.terminate()
            process.wait(2 * STOP_S)


def await_devices(lab: labkeeper.Lab) -> None:
    tags = ["bench/source/voltage", "bench/meter/current", "bench/sweep/running"]

    def are_read() -> bool:
        try:
            return all(reading.is_good for reading in lab.read_all(tags).values())
        except labkeeper.Rejected:
            return False

    until(are_read, "the devices are read", PATIENCE_S)


def run_sweep(lab: labkeeper.Lab, port: int, points: int) -> tuple[float, list[float]]:
    """Returns the seconds from the first row to the last, and the increase of each counter."""
    before = read_counters(port)
    run = lab.wait_run(lab.start_run("bench/sweep", {"points": points}))
    after = read_counters(port)

    times = lab.load_run(run)["time"]
    if run.state != "done" or len(times) != points:
        raise SystemExit(f"the sweep has {len(times)} of {points} rows: {run}")

    seconds = (times[-1] - times[0]) / numpy.timedelta64(1, "s")
    return float(seconds), [end - start for start, end in zip(before, after, strict=True)]


def labkeeper_sweep(port: int, points: int) -> Cost:
    """Subtracts a run of one point, so that the start and the end of a run do not count."""
    with labkeeper.connect(f"127.0.0.1:{port}", timeout=PATIENCE_S) as lab:
        await_devices(lab)
        _, fixed_counts = run_sweep(lab, port, 1)
        seconds, counts = run_sweep(lab, port, points + 1)

    entries, log_syncs = (
        (count - fixed) / points for count, fixed in zip(counts, fixed_counts, strict=True)
    )
    return Cost(seconds / points * 1e3, entries, log_syncs)


def qcodes_sweep(database: Path, points: int, *, stores_each_row: bool) -> Cost:
    dataset = importlib.import_module("qcodes.dataset")
    parameters = importlib.import_module("qcodes.parameters")
    voltage = parameters.Parameter("voltage", unit="V", set_cmd=None)
    current = parameters.Parameter("current", unit="A", get_cmd=lambda: 1e-9)

    dataset.initialise_or_create_database_at(database)
    measurement = dataset.Measurement(dataset.load_or_create_experiment("sweep", "sample"))
    measurement.register_parameter(voltage)
    measurement.register_parameter(current, setpoints=[voltage])

    with redirect_stdout(io.StringIO()), measurement.run() as saver:
        began = time.perf_counter()
        for point in range(points):
            voltage(point / 1000)
            saver.add_result((voltage, point / 1000), (current, current()))
            if stores_each_row:
                saver.flush_data_to_database()

        saver.flush_data_to_database()
        return Cost((time.perf_counter() - began) / points * 1e3)


def run_rounds(directory: Path, arguments: argparse.Namespace) -> dict[str, list[Cost]]:
    """Runs every sweep once per round, so that a load spike affects all of them."""
    with zipfile.ZipFile(arguments.released_wheel) as wheel:
        wheel.extractall(directory / "wheel")

    released = arguments.released_program.resolve()
    builds = {
        f"Labkeeper {program_version(released)}, released": (released, directory / "wheel"),
        "Labkeeper, this build": (Path(PROGRAM).resolve(), Path(labkeeper.__file__).parents[1]),
    }
    with ExitStack() as stack:
        sweeps: dict[str, Sweep] = {}
        for number, (name, (program, package)) in enumerate(builds.items()):
            port = stack.enter_context(dev(directory / f"dev-{number}", program, package))
            sweeps[name] = partial(labkeeper_sweep, port, arguments.points)

        if importlib.util.find_spec("qcodes"):
            name = f"QCoDeS {importlib.metadata.version('qcodes')}"
            peer = partial(qcodes_sweep, directory / "qcodes.db", arguments.points)
            sweeps[f"{name}, rows stored every 5 s"] = partial(peer, stores_each_row=False)
            sweeps[f"{name}, each row stored"] = partial(peer, stores_each_row=True)

        results: dict[str, list[Cost]] = {name: [] for name in sweeps}
        for number in range(1, arguments.rounds + 1):
            print(f"round {number} of {arguments.rounds}", flush=True)
            for name, sweep in sweeps.items():
                results[name].append(sweep())
        return results


def format_count(counts: list[float | None]) -> str:
    known = [count for count in counts if count is not None]
    return f"{median(known):.2f}" if known else ""


def report(results: dict[str, list[Cost]], points: int, rounds: int) -> str:
    lines = [
        "| median for one point | ms | ratio to the first row | Raft entries | syncs of the log |",
        "|---|--:|--:|--:|--:|",
    ]
    times_ms = {name: median(cost.time_ms for cost in costs) for name, costs in results.items()}
    baseline_ms = next(iter(times_ms.values()))
    for name, time_ms in times_ms.items():
        entries = format_count([cost.entries for cost in results[name]])
        log_syncs = format_count([cost.log_syncs for cost in results[name]])
        lines.append(
            f"| {name} | {time_ms:.2f} | {time_ms / baseline_ms:.2f} | {entries} | {log_syncs} |"
        )

    processor = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    machine = (
        f"{processor[1] if processor else platform.machine()}, {len(os.sched_getaffinity(0))} "
        f"cores, load {os.getloadavg()[0]:.1f}"
    )
    versions = f"Labkeeper {program_version(Path(PROGRAM))}, Python {platform.python_version()}"
    return "\n".join([*lines, "", f"{rounds} rounds of {points} points. {machine}; {versions}."])


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--points", type=int, default=40, help="the points of one sweep")
    add("--rounds", type=int, default=5)
    add("--released-program", type=Path, default=RELEASED / "labkeeper-0.5.0")
    add("--released-wheel", type=Path, default=RELEASED / "labkeeper-0.5.0-py3-none-any.whl")
    add(
        "--directory",
        type=Path,
        default=ROOT / "target",
        help="where the data are kept meanwhile; it must be on a disk, so that syncs take time",
    )
    add(
        "--write",
        type=Path,
        metavar="PAGE",
        help="write the results between their markers in this page",
    )
    arguments = parser.parse_args()

    if min(arguments.points, arguments.rounds) < 1:
        parser.error("--points and --rounds must be at least 1")
    for file in (arguments.released_program, arguments.released_wheel):
        if not file.is_file():
            parser.error(f"{file} does not exist; see --released-program and --released-wheel")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    arguments.directory.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=arguments.directory) as directory:
        results = run_rounds(Path(directory).resolve(), arguments)

    print(text := report(results, arguments.points, arguments.rounds))
    if arguments.write:
        begin = "<!-- point-bench: written by `make point-bench` -->"
        end = "<!-- end of point-bench -->"
        page = arguments.write.read_text()
        arguments.write.write_text(
            f"{page[: page.index(begin)]}{begin}\n\n{text}\n\n{page[page.index(end) :]}"
        )


if __name__ == "__main__":
    main()
