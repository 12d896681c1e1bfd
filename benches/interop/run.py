"""Compares the EPICS servers and the EPICS, OPC UA and SECoP drivers with their peers:
`make interop-bench`.

It runs under scripts/interop.sh, uses the peers of tests/interop, and runs the binary
$LABKEEPER_BIN.
"""

import argparse
import os
import platform
import re
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import devices
import serving

ROUNDS = 5
COMPARISONS: dict[str, Callable[[Path], Iterator[tuple[str, float, float]]]] = {
    "tags": serving.many_tags,
    "puts": serving.puts,
    "polls": devices.polls,
    "takeovers": partial(devices.takeovers, rounds=ROUNDS),
}
DURATIONS: dict[str, Callable[[Path], Iterator[tuple[str, float]]]] = {
    "clients": partial(serving.returning_clients, rounds=ROUNDS),
    "lost": partial(devices.lost_servers, rounds=ROUNDS),
}


def report(directory: Path, parts: list[str]) -> Iterator[str]:
    yield "| | Labkeeper | peer | ratio |\n|---|--:|--:|--:|"
    for part in filter(parts.__contains__, COMPARISONS):
        yield from (
            f"| {name} | {ours:,.1f} | {theirs:,.1f} | {ours / theirs:.2f} |"
            for name, ours, theirs in COMPARISONS[part](directory / part)
        )
    yield f"\n| | longest of {ROUNDS}, s |\n|---|--:|"
    for part in filter(parts.__contains__, DURATIONS):
        yield from (
            f"| {name} | {seconds:.1f} |" for name, seconds in DURATIONS[part](directory / part)
        )
    processor = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    yield (
        f"\n{processor[1] if processor else platform.machine()}, {len(os.sched_getaffinity(0))} "
        "cores."
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--only", nargs="+", choices=[*COMPARISONS, *DURATIONS], default=[*COMPARISONS, *DURATIONS]
    )
    parser.add_argument(
        "--write",
        type=Path,
        metavar="PAGE",
        help="write the results between their markers in this page",
    )
    arguments, text = parser.parse_args(), ""
    with tempfile.TemporaryDirectory() as directory:
        for line in report(Path(directory), arguments.only):
            print(line, flush=True)
            text += f"{line}\n"
    if arguments.write:
        begin, end = (
            "<!-- interop-bench: written by `make interop-bench` -->",
            "<!-- end of interop-bench -->",
        )
        page = arguments.write.read_text()
        arguments.write.write_text(
            f"{page[: page.index(begin)]}{begin}\n\n{text}\n{page[page.index(end) :]}"
        )


if __name__ == "__main__":
    main()
