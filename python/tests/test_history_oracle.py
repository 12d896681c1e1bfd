"""Asks a real node every way out of its history, and compares the answers with a plain list of
samples. The recorder's own oracle covers far more events, but in virtual time.

`LABKEEPER_SEEDS=FROM..TO` selects the seeds.
"""

import csv
import io
import itertools
import json
import math
import os
import random
import statistics
import time
import urllib.parse
from zoneinfo import ZoneInfo

import duckdb
import postgres
import pytest
from harness import PROGRAM, ROOT, Site, free_port, http, released_program, until
from history_oracle import (
    DAY,
    HOUR,
    MINUTE,
    SLOT_MS,
    Reference,
    moment,
    record,
    slot_of,
    write_recording,
)

SEEDS = range(*map(int, os.environ.get("LABKEEPER_SEEDS", "0..1").split("..")))
ZONE = "Europe/Berlin"
START = round(slot_of("2026-03-27T00:00Z"))
# The zone's clocks change on the third day.
DAYS = range(START, START + 4 * DAY)
KEEP_DAYS = 10
# Each tag is named for what happens to it.
TAGS = [
    "plain",
    "logged",
    "unplugged",
    "corrected",
    "spiked",
    "filled",
    "removed",
    "renamed",
    "rescaled",
]
# Periods can differ from whole slots by some milliseconds, which moves a mean of up to 1000.
TOLERANCE = 0.5


class Lab:
    """A node with four recorded days, and the references of its tags."""

    def __init__(self, site, seed):
        self.site, self.node = site, site.nodes["lab-a"]
        self.random = random.Random(seed)
        self.references = {tag: Reference() for tag in TAGS}
        self.history = self.node.dir / "data/history"
        self.kept_since = START
        # The first difference for each tag, way out and age of the samples.
        self.differences = {}

    def restart(self, slot):
        """Starts the node at a later time. Without RETENTION, it trusts its clock at once."""
        self.node.kill()
        set_clock(self.site.dir, slot)
        (self.history / "RETENTION").unlink(missing_ok=True)
        self.node.start()

    def record(self):
        """Draws two owners, with a gap of many hours between them."""
        draw = self.random.randrange
        self.gap = range(
            START + DAY + draw(HOUR, 6 * HOUR), START + 2 * DAY + draw(8, 20) * HOUR + 7
        )
        self.outage = range(START + draw(HOUR, 9 * HOUR), START + draw(13 * HOUR, 23 * HOUR))
        periods = [range(START + 5, self.gap.start), range(self.gap.stop, DAYS.stop - 5)]

        self.node.kill()
        for epoch, period in enumerate(periods, 1):
            columns = {}
            for tag, reference in self.references.items():
                name = "former" if (tag, epoch) == ("renamed", 1) else tag
                unit = "mK" if (tag, epoch) == ("rescaled", 1) else "K"
                outage = self.outage if tag in ("filled", "plain") else ()
                columns[f"bank/{name}"] = record(self.random, reference, period, unit, outage)
            write_recording(self.history / "samples", "cryo", epoch, period, columns)

        self.restart(DAYS.stop + 2 * HOUR)
        self.wait_for_files("hours", 1, "the first rollups exist")

    def wait_for_files(self, folder, count, what):
        until(lambda: len(list((self.history / folder).glob("*.parquet"))) >= count, what)

    def draw_column(self, period):
        slots = range(period.start + 9, period.stop - 9, self.random.randrange(MINUTE, 9 * MINUTE))
        return {slot: float(self.random.randrange(1000)) for slot in slots}

    def load(self, columns, *options):
        """Imports a logger's file, whose times are local."""
        lines = [",".join(["time", *(f"cryo/bank/{tag}" for tag in columns)])]
        for slot in sorted(set().union(*columns.values())):
            local = moment(slot).astimezone(ZoneInfo(ZONE)).strftime("%Y-%m-%d %H:%M:%S")
            lines.append(",".join([local, *(str(one.get(slot, "")) for one in columns.values())]))

        file = self.site.dir / "logger.csv"
        file.write_text("\n".join(lines) + "\n")
        self.site.cli("history", "import", file, "--zone", ZONE, *options)
        for tag, numbers in columns.items():
            self.references[tag].add_import(numbers)

    def edit(self):
        """Draws imports, corrections and a removal."""
        unplugged = range(self.gap.start, self.gap.start + self.random.randrange(HOUR, 9 * HOUR))
        self.load({"logged": self.draw_column(self.gap), "unplugged": self.draw_column(unplugged)})

        first = self.random.randrange(1000)
        spike = list(self.references["corrected"].recorded)[first : first + 40]
        self.load({"corrected": dict.fromkeys(spike, 4.0)})

        # The gap lies between two corrections. The file's last row has a time of its own.
        recorded = list(self.references["spiked"].recorded)
        before, after = recorded[first], recorded[-first - 100]
        added = min(set(range(after, recorded[-1])).difference(recorded))
        self.load({"spiked": dict.fromkeys([before, after, added], 4.0)})

        bad = self.references["filled"].recorded
        spare = self.draw_column(self.outage)
        self.load({"filled": {s: n for s, n in spare.items() if s not in bad}}, "--keep-existing")

        self.load({"removed": self.draw_column(range(START + HOUR, self.gap.stop))})
        self.references["removed"].remove_imports()
        self.note("removed", "remove", self.remove)

    def remove(self):
        self.site.cli("history", "remove", "cryo/bank/removed", *between(DAYS))

    def expire(self):
        """Lets the samples of the first three days expire."""
        today = START + (KEEP_DAYS + 3) * DAY
        # Retention goes by the newest file.
        period = range(today + 5, today + HOUR)
        columns = {"bank/plain": record(self.random, Reference(), period, "K", ())}
        write_recording(self.history / "samples", "cryo", 3, period, columns)
        self.restart(today + 2 * HOUR)

        self.kept_since = START + 3 * DAY
        oldest = moment(self.kept_since).date().isoformat()
        until(lambda: self.days_with_samples()[0] == oldest, "the samples have expired")

    def days_with_samples(self):
        return sorted(file.name.split(".")[1] for file in self.history.glob("samples/*.parquet"))

    def rows(self, *arguments):
        return read_csv(self.site.cli("history", *arguments))

    def get(self, **parameters):
        path = "/api/v1/history?" + urllib.parse.urlencode(parameters)
        response, body = http(self.node.http_port, "GET", path)
        assert response.status == 200, body
        return body.decode()

    def note(self, tag, way, check, *arguments):
        age = "expired" if self.kept_since > START else "kept"
        try:
            check(*arguments)
        except AssertionError as error:
            self.differences.setdefault((tag, way, age), str(error)[:300])

    def draw_period(self, margin):
        """Returns nearly all days. Where samples have expired, it has whole hours."""
        start = START + self.random.randrange(margin)
        if start < self.kept_since:
            start -= start % HOUR
        return range(start, DAYS.stop - 9 - self.random.randrange(margin))

    def ask(self):
        folder = self.site.dir / f"export-{self.kept_since}"
        self.site.cli("export", "cryo/**", *between(DAYS), "--out", folder)

        for tag, reference in self.references.items():
            answers = Answers(self, f"cryo/bank/{tag}", *reference.resolve(DAYS))
            self.note(tag, "samples", answers.check_samples)
            self.note(tag, "trend", answers.check_trend, self.draw_period(DAY // 3))
            self.note(tag, "hours", answers.check_trend, range(START, START + 3 * DAY))
            self.note(tag, "Grafana", answers.check_grafana, self.draw_period(DAY // 5))
            self.note(tag, "statistics", answers.check_statistics, self.draw_period(DAY // 3))
            self.note(tag, "DuckDB", answers.check_export, folder)
            # A table refuses a change of the unit.
            if tag != "rescaled":
                self.note(tag, "wide", answers.check_wide)

    def check_sink(self, url):
        sql = (
            "select tag, extract(epoch from time) * 1000, value, unit from labkeeper_samples"
            f" where time < '{moment(DAYS.stop)}'"
        )
        expected = {tag: reference.sent for tag, reference in self.references.items()}

        def has_all_samples():
            rows = {tag: {} for tag in TAGS}
            for path, time_ms, number, unit in postgres.query(url, sql):
                tag = path.removeprefix("cryo/bank/").replace("former", "renamed")
                rows[tag][float(time_ms) / SLOT_MS] = (number_of(number), unit)
            return rows == expected

        until(lambda: postgres.query(url, "select to_regclass('labkeeper_samples')")[0], "a table")
        until(has_all_samples, "PostgreSQL has the reference's samples")


class Answers:
    """Compares the node's answers for one tag with its samples, and the value of each slot."""

    def __init__(self, lab, tag, samples, values):
        self.lab, self.tag, self.samples, self.values = lab, tag, samples, values

    def kept_samples(self):
        return {slot: one for slot, one in self.samples.items() if slot > self.lab.kept_since}

    def check_samples(self):
        rows = self.lab.rows(self.tag, *between(range(self.lab.kept_since, DAYS.stop)), "--csv")
        actual = {slot_of(row["time"]): (number_of(row["value"]), row["unit"]) for row in rows}
        assert_equal(
            {s: r for s, r in actual.items() if s > self.lab.kept_since}, self.kept_samples()
        )

    def check_export(self, folder):
        sql = "select epoch_ms(time), value, unit, held_ms from read_parquet(?) where tag = ?"
        rows = duckdb.execute(sql.replace("unit", unit_column(folder)), [f"{folder}/*", self.tag])

        samples, areas = {}, {}
        for time_ms, number, unit, held_ms in rows.fetchall():
            if held_ms is not None:
                areas[unit] = areas.get(unit, 0) + (number or 0) * held_ms / SLOT_MS
            elif time_ms > self.lab.kept_since * SLOT_MS:
                samples[time_ms / SLOT_MS] = (number, unit)
        assert_equal(samples, self.kept_samples())

        expired = self.numbers_by_unit(range(START, self.lab.kept_since))
        sums = {unit: sum(numbers) for unit, numbers in expired.items()}
        assert areas == pytest.approx(sums, rel=1e-4)

    def numbers_by_unit(self, period):
        numbers = {}
        for number, unit in filter(None, map(self.values.get, period)):
            if number is not None:
                numbers.setdefault(unit, []).append(number)
        return numbers

    def check_trend(self, period):
        rows = self.lab.rows(self.tag, *between(period), "--points", 100, "--csv")
        self.compare_intervals(rows, period)

    def check_grafana(self, period):
        dashboard = json.loads((ROOT / "deploy/grafana/history.json").read_text())
        template = dashboard["panels"][0]["targets"][0]["url_options"]["params"]
        variables = {
            "${tags}": self.tag,
            "${__timeFrom}": period.start * SLOT_MS,
            "${__timeTo}": period.stop * SLOT_MS,
        }
        parameters = {one["key"]: variables.get(one["value"], one["value"]) for one in template}

        self.compare_intervals(read_csv(self.lab.get(**parameters)), period)

    def compare_intervals(self, rows, period):
        # The node chooses the length of the intervals.
        starts = [round(slot_of(row["time"])) for row in rows if row["min"]]
        interval = statistics.mode(later - start for start, later in itertools.pairwise(starts))

        actual, sampled = {}, set()
        for row in filter(lambda row: row["value"], rows):
            slot, number = slot_of(row["time"]), float(row["value"])
            if row["min"]:
                key = (slot // interval * interval, row["unit"])
                actual[key] = (number, float(row["min"]), float(row["max"]))
            else:
                # The last interval of a unit can end at its last sample, which is then a row.
                assert self.samples.get(slot) == (number, row["unit"]), row["time"]
                sampled.update(range(round(slot), round(slot // interval + 1) * interval))

        expected = {}
        for start in range(period.start // interval * interval, period.stop, interval):
            slots = range(max(start, period.start), min(start + interval, period.stop))
            slots = [slot for slot in slots if slot not in sampled]
            # The last sample of an import counts only at its own time.
            instants = [
                self.samples[s] for s in slots if s in self.samples and s not in self.values
            ]
            for unit, numbers in self.numbers_by_unit(slots).items():
                every = numbers + [number for number, _ in instants]
                mean = pytest.approx(sum(numbers) / len(numbers), abs=TOLERANCE)
                expected[start, unit] = (mean, min(every), max(every))
            for number, unit in instants:
                expected.setdefault((start, unit), (number, number, number))
        assert_equal(actual, expected)

    def check_statistics(self, period):
        times = {"from": period.start * SLOT_MS, "to": period.stop * SLOT_MS}
        parts = json.loads(self.lab.get(selector=self.tag, format="summary", **times))["tags"]
        actual = {
            part["unit"]: (part["summary"]["heldMs"] / SLOT_MS, part["summary"]["mean"])
            for part in parts
        }

        expected = {
            unit: pytest.approx((len(numbers), math.fsum(numbers) / len(numbers)), abs=0.01)
            for unit, numbers in self.numbers_by_unit(period).items()
        }
        assert_equal(actual, expected)

    def check_wide(self):
        text = self.lab.site.cli("history", self.tag, *between(DAYS), "--wide", "--every", "10m")
        _, *rows = csv.reader(io.StringIO(text))

        for time_text, cell in rows:
            slot = slot_of(time_text)
            number, _ = self.values.get(slot) or self.samples.get(slot) or (None, "")
            # Of an expired hour, a reading is known only if all of them were equal.
            allowed = (number, None) if slot < self.lab.kept_since else (number,)
            assert number_of(cell) in allowed, time_text
        assert len(rows) == len(DAYS) // (10 * MINUTE)


def unit_column(folder):
    """Returns an expression for the unit. The exports of 0.5.0 lack its column."""
    columns = duckdb.execute("from read_parquet(?) limit 0", [f"{folder}/*"]).description
    return "unit" if "unit" in [name for name, *_ in columns] else "null"


def assert_equal(actual, expected):
    for key in sorted(actual.keys() | expected.keys()):
        assert actual.get(key) == expected.get(key), key


def between(period):
    return "--from", moment(period.start).isoformat(), "--to", moment(period.stop).isoformat()


def number_of(text):
    return float(text) if text else None


def read_csv(text):
    return list(csv.DictReader(io.StringIO(text)))


def set_clock(directory, slot):
    step_ms = slot * SLOT_MS - round(time.time() * 1000)
    (directory / "clock").write_text(f"step_ms = {step_ms}\nstamps = true\n")


def site_text():
    lines = ["[site]", 'name = "oracle"', "[segments.cryo]"]
    lines += ["[devices.bank]", 'segment = "cryo"', 'driver = "modbus-tcp"']
    lines += [f'address = "127.0.0.1:{free_port()}"', "[devices.bank.tags]"]
    for number, tag in enumerate(TAGS):
        was = ', was = ["cryo/bank/former"]' if tag == "renamed" else ""
        lines.append(
            f'{tag} = {{ register = "holding:{4 * number}", type = "f64", unit = "K"{was} }}'
        )
    return "\n".join(lines) + "\n"


def run(directory, seed, program, database=None):
    """Returns the differences between a program and the reference."""
    set_clock(directory, DAYS.stop + HOUR)
    options = {
        "node_toml": f'[history]\nkeep = "{KEEP_DAYS}d"',
        "env": {"LABKEEPER_CLOCK_FILE": str(directory / "clock")},
    }

    site = Site(directory, site_text(), nodes=1, program=program, **options)
    # The node must not own the segment, or its own recording would mix with the drawn one.
    settings = directory / "lab-a/node.toml"
    settings.write_text(settings.read_text().replace('reach = ["*"]', "reach = []"))

    with site:
        lab = Lab(site, seed)
        lab.record()
        if database:
            site.apply(f'{site.text}[sinks.archive]\npostgres = "{database}?sslmode=disable"\n')

        lab.edit()
        lab.ask()
        if database:
            lab.check_sink(database)

        lab.expire()
        lab.ask()
        return lab.differences


@pytest.mark.parametrize("seed", SEEDS)
def test_every_way_out_agrees_with_the_reference(tmp_path, seed):
    with postgres.server() as database:
        differences = run(tmp_path, seed, PROGRAM, database)

    assert not differences, "\n".join(f"{key}: {text}" for key, text in differences.items())


def test_the_comparison_finds_the_faults_of_0_5(tmp_path):
    differences = run(tmp_path, 0, released_program("0.5.0"))

    faults = {
        "a column holds after its end": ("unplugged", "statistics", "kept"),
        "samples outside the period count": ("plain", "trend", "kept"),
        "a mean passes as a reading": ("plain", "wide", "expired"),
        "a correction is lost at expiry": ("corrected", "hours", "expired"),
        "two corrections hide a gap": ("spiked", "statistics", "kept"),
        "an import cannot be taken back": ("removed", "samples", "kept"),
        "a filled outage has no values": ("filled", "wide", "kept"),
    }
    assert [fault for fault, key in faults.items() if key not in differences] == []
    # What 0.5.0 gets right shows that the comparison does not simply fail.
    assert ("plain", "samples", "kept") not in differences
    assert ("plain", "hours", "expired") not in differences
    assert ("corrected", "hours", "kept") not in differences
