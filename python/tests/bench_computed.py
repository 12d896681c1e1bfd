"""Compares a node's processor time with and without 1,000 computed tags at 1 Hz:
`make computed-bench`.
"""

import argparse
import os
import statistics
import sys
import tempfile
import time
from pathlib import Path

from harness import Site, free_port, until

import labkeeper

TAGS, BUDGET_PERCENT, WINDOW_S = 1_000, 2.0, 10
# Each tag uses one of these with its own input. All inputs change every second, so every result is
# recorded.
EXPRESSIONS = [
    ("{input} - hall/rack/t0 / 2", "K"),
    ("sqrt(number({input}, K)) * number(hall/rack/t0, K)", "W"),
    ("table({input}, 0 K, 0 V, 100, 1, 1000, 3, 70000, 9)", "V"),
    (f"mean({{input}}, {WINDOW_S} s)", "degC"),
    (f"rate({{input}}, {WINDOW_S} s)", "K/min"),
]


def site_toml(port: int, computed: int) -> str:
    text = (
        '[site]\nname = "Bench"\n[segments.hall]\n[devices.rack]\nsegment = "hall"\n'
        'driver = "modbus-tcp"\nsimulate = "bank"\n'
    )
    text += (
        f'address = "127.0.0.1:{port}"\npoll = "1s"\n'
        'tags.drive = { register = "holding:0", type = "u16", access = "rw" }\n'
    )
    text += "".join(
        f'tags.t{n} = {{ register = "holding:0", type = "u16", unit = "K" }}\n' for n in range(TAGS)
    )
    text += '[devices.calc]\nsegment = "hall"\ndriver = "computed"\npoll = "1s"\n'
    for n in range(computed):
        expression, unit = EXPRESSIONS[n % len(EXPRESSIONS)]
        text += (
            f'tags.c{n} = {{ expr = "{expression.format(input=f"hall/rack/t{n}")}", unit = '
            f'"{unit}" }}\n'
        )
    return text


def processor_seconds(pid: int) -> float:
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def percent_of_a_core(computed: int, seconds: int) -> float:
    text = site_toml(free_port(), computed)
    with (
        tempfile.TemporaryDirectory() as folder,
        Site(folder, text, nodes=1) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        until(
            lambda: (
                sum(reading.is_good for reading in lab.read_all("**").values()) > TAGS + computed
            ),
            "every tag is good",
        )
        process = site.nodes["lab-a"].process
        assert process
        used, started = processor_seconds(process.pid), time.monotonic()
        for second in range(seconds):
            lab.set("hall/rack/drive", second * second % 60_000, wait="committed")
            time.sleep(1)
        return 100 * (processor_seconds(process.pid) - used) / (time.monotonic() - started)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=20, help="the length of each measurement")
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    costs = []
    for _ in range(arguments.rounds):
        without, with_tags = (
            percent_of_a_core(computed, arguments.seconds) for computed in (0, TAGS)
        )
        print(
            f"{without:.2f} % of a core without computed tags, {with_tags:.2f} % with {TAGS:,}",
            flush=True,
        )
        costs.append(with_tags - without)
    cost = statistics.median(costs)
    print(
        f"{TAGS:,} computed tags at 1 Hz cost {cost:.2f} % of a core; the budget is "
        f"{BUDGET_PERCENT:g} %"
    )
    return int(cost >= BUDGET_PERCENT)


if __name__ == "__main__":
    sys.exit(main())
