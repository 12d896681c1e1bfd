"""Measures the takeover, the memory and the processor time of many Python devices, and compares
them with a release: `make devices-bench`.

It needs python/tests on its path, and runs the binary $LABKEEPER_BIN. Three nodes share this host.
One of them owns all devices, and is killed. Each device has ten tags, which it asks over the node's
TCP link. The last devices have the inputs and outputs of interlocks.
"""

import argparse
import json
import os
import platform
import re
import resource
import subprocess
import sys
import tempfile
import time
import tomllib
import zipfile
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import astuple, dataclass
from pathlib import Path
from statistics import median

import tomlkit
from harness import PROGRAM, ROOT, Site, until

import labkeeper

GETTER = """
    @tag(unit="K")
    def t{number}(self) -> float:
        return float(self.link.ask("T?"))
"""
HEATER = """
    @tag(unit="W", limits=(0, 10), safe=0.0)
    def heater(self) -> float:
        return 0.0

    @heater.write
    def write_heater(self, value):
        self.link.tell(f"H {value}")
"""
CODE = (
    "from labkeeper.driver import Driver, tag\n\nclass Box(Driver):"
    + "".join(GETTER.format(number=number) for number in range(10))
    + "\nclass Heater(Box):"
    + HEATER
)
HEAD = '[site]\nname = "Bench"\nfailback = "off"\n[segments.hall]\n'
RELEASED = ROOT / "target/released"
# Each interlock has an input on one device, and an output on another.
INTERLOCKS = 5
# Devices are added in groups, because version 0.5 can lose its lease if more start together.
GROUP = 20
CPU_WINDOW_S = 10
# Each look reads one tag of every device, so more of them would slow the takeover.
LOOK_EVERY_S = 0.05
TAKEOVER_MAX_S = 120


@dataclass(frozen=True)
class Build:
    name: str
    program: Path
    package: Path
    """The directory that contains its Python package."""


@dataclass(frozen=True)
class Result:
    first_s: float
    interlocks_s: float
    last_s: float
    memory_mb: float
    drivers_percent: float
    node_percent: float
    drivers_percent_later: float
    """After the takeover, when all devices have begun to poll together."""


def driver_tool(build: Build, directory: Path, *arguments: object) -> None:
    variables = {
        "LABKEEPER_PYTHON": sys.executable,
        "PYTHONPATH": str(build.package),
        "LABKEEPER_DRIVERS": str(directory / "drivers"),
    }
    command = [str(build.program), "driver", *map(str, arguments)]
    subprocess.run(command, env=os.environ | variables, check=True, capture_output=True)


def install(build: Build, directory: Path) -> dict[str, dict[str, object]]:
    """Installs the code with the build's runtime, and returns a device for each class."""
    project = directory / "box"
    project.mkdir()
    (project / "pyproject.toml").write_text('[project]\nname = "box"\nversion = "1"\n')
    (project / "box.py").write_text(CODE)
    driver_tool(build, directory, "install", project)

    file = directory / "classes.toml"
    file.write_text(HEAD)
    for port, name in enumerate(("Box", "Heater"), start=1):
        device = ["--device", name.lower(), "--class", name, "--link", f"tcp://127.0.0.1:{port}"]
        driver_tool(build, directory, "tags", project, "--site", file, "--segment", "hall", *device)
    return dict(tomllib.loads(file.read_text())["devices"])


@contextmanager
def instruments(count: int) -> Iterator[list[int]]:
    command = [sys.executable, str(Path(__file__).with_name("answering.py")), str(count)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout
        yield [int(port) for port in process.stdout.readline().split()]


def device_name(number: int) -> str:
    return f"box-{number:04}"


def interlock_pairs(count: int) -> list[tuple[str, str]]:
    """Returns the device of each interlock's input, and that of its output."""
    inputs = range(count - 2 * INTERLOCKS, count, 2)
    return [(device_name(number), device_name(number + 1)) for number in inputs]


def site_text(
    classes: dict[str, dict[str, object]], ports: list[int], count: int, poll: str
) -> str:
    """Returns a site with the first `count` devices. Only the whole site has the interlocks."""
    pairs = interlock_pairs(len(ports))
    heaters = {output for _, output in pairs}

    devices = {}
    for number, port in enumerate(ports[:count]):
        name = device_name(number)
        cls = classes["heater" if name in heaters else "box"]
        devices[name] = cls | {"link": f"tcp://127.0.0.1:{port}", "poll": poll}

    interlocks = {}
    for sensor, heater in pairs if count == len(ports) else []:
        interlocks[heater] = {
            "stage": "interlock",
            "require": f"hall/{sensor}/t0 >= 0",
            "tags": [f"hall/{heater}/heater"],
            "max_age": "60s",
        }
    return HEAD + tomlkit.dumps({"devices": devices, "interlocks": interlocks})


def devices_read(lab: labkeeper.Lab, *, except_by: str = "") -> set[str]:
    """Returns the devices whose last tag has a good reading."""
    try:
        readings = lab.read_all("hall/*/t9")
    except labkeeper.LabError:  # The site has no leader, or does not know the devices yet.
        return set()

    good = [tag for tag, each in readings.items() if each.is_good and each.owner != except_by]
    return {tag.split("/")[1] for tag in good}


def descendants(pid: int) -> list[int]:
    children = defaultdict(list)
    for file in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):  # The process has exited.
            parent = int(file.read_text().rpartition(") ")[2].split()[1])
            children[parent].append(int(file.parent.name))

    found = list(children[pid])
    for process in found:
        found.extend(children[process])
    return found


def processor_s(pids: list[int]) -> float:
    """Adds the scheduler's run times, because clock ticks are too coarse for a process that runs
    for microseconds.
    """
    threads = [task for pid in pids for task in Path(f"/proc/{pid}/task").iterdir()]
    total_ns = 0
    for thread in threads:
        with suppress(OSError):  # A node's idle threads end.
            total_ns += int((thread / "schedstat").read_text().split()[0])
    return total_ns / 1e9


def memory_mb(pids: list[int]) -> float:
    texts = "".join(Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in pids)
    return sum(map(int, re.findall(r"(?m)^Pss: +(\d+) kB", texts))) * 1024 / 1e6


def steady_costs(node_pid: int) -> tuple[float, float, float]:
    """Returns the drivers' memory, and the percentages of a core of the drivers and of the node."""
    drivers = descendants(node_pid)
    drivers_before_s = processor_s(drivers)
    node_before_s = processor_s([node_pid])
    time.sleep(CPU_WINDOW_S)

    node_s = processor_s([node_pid]) - node_before_s
    drivers_s = processor_s(drivers) - drivers_before_s
    return memory_mb(drivers), drivers_s / CPU_WINDOW_S * 100, node_s / CPU_WINDOW_S * 100


def takeover_times(site: Site, count: int) -> dict[str, float]:
    """Kills the owner, and returns the seconds until a client has each device from another node."""
    owner = site.owner("hall")
    others = ",".join(node.endpoint for node in site.nodes.values() if node is not owner)
    times: dict[str, float] = {}

    with labkeeper.connect(others) as lab:
        killed_at = time.monotonic()
        owner.kill()
        while len(times) < count:
            time.sleep(LOOK_EVERY_S * max(1, count / 100))
            taken = devices_read(lab, except_by=owner.name)
            elapsed = time.monotonic() - killed_at
            times = dict.fromkeys(taken, elapsed) | times
            if elapsed > TAKEOVER_MAX_S:
                raise SystemExit(f"only {len(times)} devices are read after {elapsed:.0f} s")
    return times


def measure(build: Build, count: int, poll: str) -> Result:
    with tempfile.TemporaryDirectory(dir=ROOT / "target") as name, instruments(count) as ports:
        directory = Path(name)
        classes = install(build, directory)
        variables = {"LABKEEPER_DRIVERS": str(directory / "drivers")}

        with (
            Site(directory, "", env=variables, program=str(build.program)) as site,
            labkeeper.connect(site.endpoints) as lab,
        ):
            site.wait_for_sessions()
            step = max(GROUP, count // 5)
            for added in [*range(step, count, step), count]:
                site.apply(site_text(classes, ports, added, poll))
                until(lambda added=added: len(devices_read(lab)) == added, "the devices are read")

            costs = steady_costs(site.owner("hall").process.pid)
            times = takeover_times(site, count)
            _, percent_later, _ = steady_costs(site.owner("hall").process.pid)

    protected = [times[device] for pair in interlock_pairs(count) for device in pair]
    return Result(min(times.values()), max(protected), max(times.values()), *costs, percent_later)


def row(name: str, count: int, poll: str, results: list[Result]) -> str:
    first, interlocks, last, memory, drivers, node, later = (
        median(column) for column in zip(*map(astuple, results), strict=True)
    )
    times = f"{first:.1f} | {interlocks:.1f} | {last:.1f}"
    costs = f"{memory:.0f} | {drivers:.1f} | {later:.1f} | {node:.1f}"
    return f"| {name} | {count} | {poll} | {times} | {costs} |"


def report(released: Build, current: Build, arguments: argparse.Namespace) -> str:
    """Alternates between the builds, so that a load spike affects both."""
    count = arguments.devices
    jobs = [(released, count, "500ms"), (current, count, "500ms")]
    if arguments.scale > 1:
        # Two cores cannot poll ten times as many devices twice a second.
        jobs += [(current, count, "10s"), (current, count * arguments.scale, "10s")]

    results: list[list[Result]] = [[] for _ in jobs]
    for number in range(1, arguments.rounds + 1):
        for (build, devices, poll), measured in zip(jobs, results, strict=True):
            measured.append(measure(build, devices, poll))
            print(f"round {number}: {row(build.name, devices, poll, measured[-1:])}", flush=True)

    lines = [
        "| build | devices | poll | first device, s | all of the interlocks, s | last device, s "
        "| drivers' PSS, MB | drivers, % of a core | the same after the takeover "
        "| owner, % of a core |",
        "|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|",
    ]
    for (build, devices, poll), measured in zip(jobs, results, strict=True):
        lines.append(row(build.name, devices, poll, measured))

    processor = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    machine = processor[1] if processor else platform.machine()
    summary = (
        f"Rounds: {arguments.rounds}, with their medians. {machine}, "
        f"{len(os.sched_getaffinity(0))} cores; Python {platform.python_version()}."
    )
    return "\n".join([*lines, "", summary])


def version_of(program: Path) -> str:
    return str(json.loads(subprocess.check_output([program, "--version", "--json"]))["version"])


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--devices", type=int, default=100)
    add("--scale", type=int, default=10, help="also measure so many times as many devices")
    add("--rounds", type=int, default=3)
    add("--released-program", type=Path, default=RELEASED / "labkeeper-0.5.0")
    add("--released-wheel", type=Path, default=RELEASED / "labkeeper-0.5.0-py3-none-any.whl")
    add("--write", type=Path, metavar="PAGE", help="write the results between their markers")
    arguments = parser.parse_args()

    if arguments.devices < 2 * INTERLOCKS or arguments.rounds < 1:
        parser.error(f"it needs at least {2 * INTERLOCKS} devices and one round")
    for file in (arguments.released_program, arguments.released_wheel):
        if not file.is_file():
            parser.error(f"{file} does not exist; see --released-program and --released-wheel")
    return arguments


def main() -> None:
    arguments = parse_arguments()
    # The instruments need two descriptors for each device.
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))

    with tempfile.TemporaryDirectory() as wheel_directory:
        with zipfile.ZipFile(arguments.released_wheel) as wheel:
            wheel.extractall(wheel_directory)

        program = arguments.released_program.resolve()
        released = Build(f"{version_of(program)}, released", program, Path(wheel_directory))
        program = Path(PROGRAM).resolve()
        current = Build(version_of(program), program, Path(labkeeper.__file__).parents[1])
        print(text := report(released, current, arguments))

    if arguments.write:
        begin = "<!-- devices-bench: written by `make devices-bench` -->"
        end = "<!-- end of devices-bench -->"
        page = arguments.write.read_text()
        arguments.write.write_text(
            f"{page[: page.index(begin)]}{begin}\n\n{text}\n\n{page[page.index(end) :]}"
        )


if __name__ == "__main__":
    main()
