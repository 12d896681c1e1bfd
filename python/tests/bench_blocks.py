"""Records fifty tags at 1 kHz on three nodes, and measures the processor time of the nodes and the
driver: `make blocks-bench`.
"""

import argparse
import contextlib
import sys
import tempfile
import time
from pathlib import Path

from bench_computed import processor_seconds
from harness import ROOT, Site, until
from rigging import HEAD, seen, tool

import labkeeper

DIGITIZER = ROOT / "python/tests/digitizer"
RATE, TAGS, BUDGET_CORES = 1_000, 50, 1.0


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


def missing_samples(lab: labkeeper.Lab, samples: int) -> int:
    """Waits for the end of an acquisition, and returns how many of its samples the history
    lacks.
    """

    def missing(channel: int) -> set[int]:
        return set(range(samples)) - set(
            lab.history(f"hall/daq/c{channel:02}").to_pandas().value.dropna().astype(int)
        )

    total = 0
    for channel in range(TAGS):
        until(
            lambda channel=channel: samples - 1 not in missing(channel),
            "the last sample is recorded",
        )
        total += len(missing(channel))
    return total


def with_descendants(pid: int) -> list[int]:
    children = []
    for file in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):  # The process has ended.
            if int(file.read_text().rpartition(")")[2].split()[1]) == pid:
                children.append(int(file.parent.name))
    return [pid, *(descendant for child in children for descendant in with_descendants(child))]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=120, help="the length of the acquisition")
    seconds = parser.parse_args().seconds
    with (
        tempfile.TemporaryDirectory() as folder,
        site_with_driver(Path(folder), DIGITIZER, nodes=3) as site,
    ):
        with labkeeper.connect(site.endpoints, timeout=60) as lab:
            acquire(lab, seconds * RATE)
        names = {node.process.pid: name for name, node in site.nodes.items() if node.process}
        before = {pid: processor_seconds(pid) for node in names for pid in with_descendants(node)}
        assert len(before) > len(names), "the driver's process was not found"
        time.sleep(seconds)
        cores = {pid: (processor_seconds(pid) - used) / seconds for pid, used in before.items()}
        for pid, share in cores.items():
            print(f"{names.get(pid, 'the driver')} uses {share:.2f} cores", flush=True)
        missing = {}
        for name, node in site.nodes.items():
            with labkeeper.connect(node.advertised, timeout=60) as lab:
                missing[name] = missing_samples(lab, seconds * RATE)
    total = sum(cores.values())
    print(f"{TAGS} tags at 1 kHz use {total:.2f} cores; the budget is {BUDGET_CORES:g}")
    print(f"missing from {TAGS * seconds * RATE:,} samples: {missing}")
    return int(total > BUDGET_CORES or any(missing.values()))


if __name__ == "__main__":
    sys.exit(main())
