"""Records fifty tags at 1 kHz on three nodes, and measures the processor time of the nodes and the
driver: `make blocks-bench`. Other rates use more or fewer tags of the same device.
"""

import argparse
import contextlib
import shutil
import sys
import tempfile
import time
from pathlib import Path

from bench_computed import processor_seconds
from harness import DEADLINE_S, ROOT, Site
from rigging import HEAD, seen, tool

import labkeeper

DIGITIZER = ROOT / "python/tests/digitizer"
RATE, TAGS, NODES, BUDGET_CORES = 1_000, 50, 3, 1.0
# A driver may be this many samples ahead of its node (`CREDIT` in drivers/src/python/pushes.rs).
CREDIT = 100_000


def digitizer_with(tags: int, directory: Path) -> Path:
    """Returns a copy of the digitizer that has so many channels."""
    code = shutil.copytree(
        DIGITIZER, directory / "digitizer", ignore=shutil.ignore_patterns("__pycache__")
    )
    file = code / "digitizer.py"
    before, after = file.read_text().split(f"\nTAGS = {TAGS}\n")
    file.write_text(f"{before}\nTAGS = {tags}\n{after}")
    return code


def site_with_driver(directory: Path, code: Path, nodes: int, node_toml: str = "") -> Site:
    """Returns a site whose only device is hall/daq."""
    env, file = {"LABKEEPER_DRIVERS": str(directory / "drivers")}, directory / "daq.toml"
    file.write_text(HEAD + '[devices.daq]\ntimeout = "20s"\n')
    tool("install", code, **env)
    tool("tags", code, "--site", file, "--device", "daq", "--segment", "hall", "--link", "own")
    return Site(directory, file.read_text(), nodes=nodes, node_toml=node_toml, env=env)


def acquire(lab: labkeeper.Lab, samples: int) -> None:
    seen(lab, "hall/daq/c00", lambda reading: "no message has been received" in reading.why)
    lab.run("hall/daq/acquire", samples)


def missing_samples(lab: labkeeper.Lab, samples: int, tags: int = TAGS) -> int:
    """Waits for the end of an acquisition, and returns how many of its samples the history
    lacks.
    """

    def missing(channel: int) -> set[int]:
        return set(range(samples)) - set(
            lab.history(f"hall/daq/c{channel:02}").to_pandas().value.dropna().astype(int)
        )

    total, deadline = 0, time.monotonic() + DEADLINE_S
    for channel in range(tags):
        # The last sample itself can be lost.
        while samples - 1 in (absent := missing(channel)) and time.monotonic() < deadline:
            time.sleep(0.2)
        total += len(absent)
    return total


def with_descendants(pid: int) -> list[int]:
    children = []
    for file in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):  # The process has ended.
            if int(file.read_text().rpartition(")")[2].split()[1]) == pid:
                children.append(int(file.parent.name))
    return [pid, *(descendant for child in children for descendant in with_descendants(child))]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=120, help="the length of the acquisition")
    parser.add_argument(
        "--rate", type=int, default=TAGS * RATE, help="samples a second, of all tags together"
    )
    parser.add_argument("--nodes", type=int, default=NODES, choices=range(1, 6))
    arguments = parser.parse_args()

    if arguments.seconds < 1:
        parser.error("--seconds must be at least 1")
    if arguments.rate < RATE or arguments.rate % RATE:
        parser.error(f"--rate must be a positive multiple of {RATE}, which is the rate of one tag")
    return arguments


def main() -> int:
    arguments = parse_arguments()
    seconds, tags = arguments.seconds, arguments.rate // RATE
    samples = seconds * RATE

    with (
        tempfile.TemporaryDirectory() as folder,
        site_with_driver(Path(folder), digitizer_with(tags, Path(folder)), arguments.nodes) as site,
    ):
        with labkeeper.connect(site.endpoints, timeout=60) as lab:
            # This imports pandas, which would otherwise count as a delay of the history.
            lab.history("hall/daq/c00").to_pandas()
            acquire(lab, samples)
            end = time.monotonic() + seconds

            names = {node.process.pid: name for name, node in site.nodes.items() if node.process}
            pids = [pid for node in names for pid in with_descendants(node)]
            before = {pid: processor_seconds(pid) for pid in pids}
            assert len(before) > len(names), "the driver's process was not found"
            time.sleep(seconds)
            cores = {pid: (processor_seconds(pid) - used) / seconds for pid, used in before.items()}
            for pid, share in cores.items():
                print(f"{names.get(pid, 'the driver')} uses {share:.2f} cores", flush=True)

            # A driver that is too slow for the rate loses nothing, but ends late.
            missing_samples(lab, samples, tags=1)
            print(f"the first tag's history ends {time.monotonic() - end:.1f} s after its time")

        missing, reasons = {}, set()
        for name, node in site.nodes.items():
            with labkeeper.connect(node.advertised, timeout=60) as lab:
                missing[name] = missing_samples(lab, samples, tags)
                if missing[name]:
                    reasons |= {gap.reason for gap in lab.history("hall/daq/*", points=2).gaps}

    total, lost = sum(cores.values()), max(missing.values())
    has_budget = (tags, arguments.nodes) == (TAGS, NODES)
    budget = f"; the budget is {BUDGET_CORES:g}" if has_budget else ""
    print(f"{tags} tags at 1 kHz use {total:.2f} cores{budget}")
    print(f"missing from {tags * samples:,} samples: {missing}")
    if reasons:
        print(f"reasons of the gaps: {', '.join(sorted(reasons))}")

    # The credit lets a short run pass at a rate that a long run cannot keep.
    sustained = (tags * samples - lost - CREDIT) // seconds
    if sustained > 0:
        print(f"recorded beyond the driver's credit of {CREDIT:,}: {sustained:,} samples a second")
    return int(lost > 0 or (has_budget and total > BUDGET_CORES))


if __name__ == "__main__":
    sys.exit(main())
