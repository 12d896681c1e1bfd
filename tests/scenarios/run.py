"""Runs generated scenarios against the program in LABKEEPER_BIN, or replays one that has failed."""

import argparse
import itertools
import random
import shutil
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from pathlib import Path
from typing import NamedTuple

from checks import judge
from drawing import draw
from drawing.keys import program_features
from harness import ROOT
from plan import Plan
from record import Record
from report import Tally
from running.runner import run

# A site runs at most ten restores at once, so more devices would often get their presets refused.
DEVICE_COUNT = 40
# Each run has three Python processes, which a takeover must start again.
RUN_COUNT = 3
# Each has three devices, so these cost about as much processor time as the other scenarios.
EQUIPMENT_COUNT = 16


class Job(NamedTuple):
    """One site to run."""

    title: str
    plan: Plan
    output: Path


def seed_range(text: str) -> range:
    first, _, last = text.partition("..")
    seeds = range(int(first), int(last or first) + 1)
    if not seeds:
        raise argparse.ArgumentTypeError("the last seed is below the first")
    return seeds


def new_seeds(minutes: float) -> Iterator[int]:
    end = time.monotonic() + 60 * minutes
    for seed in itertools.count(random.randrange(1_000_000)):
        yield seed
        if time.monotonic() > end:
            return


def jobs(arguments: argparse.Namespace) -> Iterator[Job]:
    if arguments.replay:
        yield Job("replay", Plan.load(arguments.replay), arguments.output / "replay")
        return

    features = program_features()
    for seed in arguments.seeds or new_seeds(arguments.minutes):
        plan = draw(seed, arguments.devices, features, arguments.runs, arguments.equipment)
        yield Job(f"seed {seed}", plan, arguments.output / str(seed))


def perform(job: Job) -> dict[str, Record]:
    """Runs one site, and keeps its nodes' logs."""
    job.output.mkdir(parents=True, exist_ok=True)

    with tempfile.TemporaryDirectory() as directory:
        try:
            return run(job.plan, Path(directory))
        finally:
            for log in Path(directory).glob("*/log"):
                shutil.copy(log, job.output / f"{log.parent.name}.log")


def perform_all(waiting: Iterator[Job], site_count: int, tally: Tally) -> None:
    """A site that does not finish fails the run, but does not end it."""
    running: dict[Future[dict[str, Record]], Job] = {}

    with ThreadPoolExecutor(site_count) as pool:
        while True:
            for job in itertools.islice(waiting, site_count - len(running)):
                print(f"{job.title}: running", flush=True)
                running[pool.submit(perform, job)] = job
            if not running:
                return

            for future in wait(running, return_when=FIRST_COMPLETED).done:
                job = running.pop(future)
                if error := future.exception():
                    print(f"FAILED {job.title}: the run did not finish", flush=True)
                    traceback.print_exception(error)
                    tally.unfinished_sites.append(job.title)
                else:
                    examine(job, future.result(), tally)


def examine(job: Job, records: dict[str, Record], tally: Tally) -> None:
    """Judges each scenario, and keeps the files of those that fail."""
    for device, record in records.items():
        failures = tally.add(judge(record))
        if not failures:
            continue

        folder = job.output / device
        job.plan.only(device).save(folder)
        (folder / "timeline.txt").write_text(record.timeline())
        print(f"FAILED {job.title}, device {device}", *failures, sep="\n  ")
        print(f"  To repeat it: make scenarios REPLAY={folder}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    source = parser.add_mutually_exclusive_group(required=True)
    source.add_argument("--seeds", type=seed_range, help="one seed, or FIRST..LAST with both ends")
    source.add_argument("--minutes", type=float, help="start new seeds for this long")
    source.add_argument("--replay", type=Path, help="a folder with site.toml and events.jsonl")
    parser.add_argument("--devices", type=int, default=DEVICE_COUNT, help="scenarios per seed")
    parser.add_argument("--runs", type=int, default=RUN_COUNT, help="further scenarios with a run")
    parser.add_argument(
        "--equipment", type=int, default=EQUIPMENT_COUNT, help="further scenarios with equipment"
    )
    parser.add_argument("--sites", type=int, default=1, help="seeds that run side by side")
    parser.add_argument("--output", type=Path, default=ROOT / "target/scenarios")
    arguments = parser.parse_args()
    if arguments.sites < 1 or arguments.devices < 1:
        parser.error("--sites and --devices must be at least 1")
    if arguments.runs < 0 or arguments.equipment < 0:
        parser.error("--runs and --equipment must not be negative")

    tally = Tally()
    try:
        perform_all(jobs(arguments), arguments.sites, tally)
    finally:
        print(tally.table())

    sys.exit(1 if tally.failed_count or tally.unfinished_sites else 0)


if __name__ == "__main__":
    main()
