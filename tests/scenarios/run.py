"""Runs generated scenarios against the program in LABKEEPER_BIN, or replays one that has failed."""

import argparse
import itertools
import random
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from checks import judge
from drawing import draw
from harness import ROOT
from plan import Plan
from report import Tally
from running.runner import run

# A site runs at most ten restores at once, so more devices would often get their presets refused.
DEVICE_COUNT = 40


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


def examine(title: str, plan: Plan, output: Path, tally: Tally) -> None:
    """Runs one site. Keeps its nodes' logs, and the files of each scenario that fails."""
    print(f"{title}: running", flush=True)
    output.mkdir(parents=True, exist_ok=True)

    with tempfile.TemporaryDirectory() as directory:
        try:
            records = run(plan, Path(directory))
        finally:
            for log in Path(directory).glob("*/log"):
                shutil.copy(log, output / f"{log.parent.name}.log")

    for device, record in records.items():
        failures = tally.add(judge(record))
        if not failures:
            continue

        folder = output / device
        plan.only(device).save(folder)
        (folder / "timeline.txt").write_text(record.timeline())
        print(f"FAILED {title}, device {device}", *failures, sep="\n  ")
        print(f"  To repeat it: make scenarios REPLAY={folder}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    source = parser.add_mutually_exclusive_group(required=True)
    source.add_argument("--seeds", type=seed_range, help="one seed, or FIRST..LAST with both ends")
    source.add_argument("--minutes", type=float, help="start new seeds for this long")
    source.add_argument("--replay", type=Path, help="a folder with site.toml and events.jsonl")
    parser.add_argument("--devices", type=int, default=DEVICE_COUNT, help="scenarios per seed")
    parser.add_argument("--output", type=Path, default=ROOT / "target/scenarios")
    arguments = parser.parse_args()

    tally = Tally()
    try:
        if arguments.replay:
            examine("replay", Plan.load(arguments.replay), arguments.output / "replay", tally)
        else:
            for seed in arguments.seeds or new_seeds(arguments.minutes):
                plan = draw(seed, arguments.devices)
                examine(f"seed {seed}", plan, arguments.output / str(seed), tally)
    finally:
        print(tally.table())

    sys.exit(1 if tally.failed_count else 0)


if __name__ == "__main__":
    main()
