"""The meaning of a tag's history, and random days of it. Nothing here uses the product's code.

Time is counted in slots, and every sample is at the start of one.
"""

import datetime
import itertools
import statistics
from dataclasses import dataclass, field

import pyarrow
import pyarrow.parquet

SLOT_MS = 10_000
MINUTE = 60_000 // SLOT_MS
HOUR = 60 * MINUTE
DAY = 24 * HOUR
# An owner ends its chunk this long before midnight.
BEFORE_MIDNIGHT_MS = 400


def moment(slot):
    return datetime.datetime.fromtimestamp(slot * SLOT_MS // 1000, datetime.UTC)


def slot_of(text):
    return datetime.datetime.fromisoformat(text).timestamp() * 1000 / SLOT_MS


@dataclass
class Reference:
    """The samples of one tag. Each is a number with its unit. A bad reading has no number."""

    recorded: dict = field(default_factory=dict)
    recorded_slots: set = field(default_factory=set)
    imported: dict = field(default_factory=dict)
    imported_slots: set = field(default_factory=set)
    # The last sample that was ever stored for each slot. A sink keeps these.
    sent: dict = field(default_factory=dict)

    def add_import(self, numbers):
        """Adds a column of a file. A value holds for ten usual intervals, or for an hour.

        Between two corrections of recorded samples, it holds for a minute.
        """
        pairs = list(itertools.pairwise(numbers))
        hold = max(HOUR, 10 * statistics.median_high(b - a for a, b in pairs))
        for earlier, later in pairs:
            are_corrections = earlier in self.recorded and later in self.recorded
            if later - earlier <= (MINUTE if are_corrections else hold):
                self.imported_slots.update(range(earlier, later))

        samples = {slot: (number, "K") for slot, number in numbers.items()}
        self.imported |= samples
        self.sent |= samples

    def remove_imports(self):
        self.imported.clear()
        self.imported_slots.clear()

    def resolve(self, slots):
        """Returns the samples, and the value that holds during each slot that has one."""
        samples, values = {}, {}
        value, is_import = None, False

        for slot in slots:
            is_covered = slot in self.imported_slots
            reading = self.recorded.get(slot)
            is_overruled = is_import and is_covered and reading and reading[0] is None

            if slot in self.imported:
                value = samples[slot] = self.imported[slot]
                is_import = True
            elif reading and not is_overruled:
                value = samples[slot] = reading
                is_import = False

            is_import = is_import and is_covered
            if not is_covered and slot not in self.recorded_slots:
                value = None
            if value:
                values[slot] = value

        return samples, values


def record(random, reference, period, unit, outage):
    """Draws the readings of one owner. They are bad during the outage."""
    readings = {}
    slot = period.start + 1
    while slot < period.stop:
        number = None if slot in outage else float(random.randrange(1000))
        readings[slot] = (number, unit)
        slot += random.randint(1, 3)

    reference.recorded |= readings
    reference.sent |= readings
    reference.recorded_slots.update(period)
    return readings


def write_recording(folder, segment, epoch, period, tags):
    """Writes an owner's files in the documented format, as if it had recorded for days.

    `tags` maps "device/tag" to its readings. Each hour is one file, which the node then merges.
    """
    for number, hour in enumerate(range(period.start // HOUR, (period.stop - 1) // HOUR + 1)):
        start, stop = max(period.start, hour * HOUR), min(period.stop, (hour + 1) * HOUR)
        from_ms = start * SLOT_MS - (BEFORE_MIDNIGHT_MS if start % DAY == 0 else 0)
        to_ms = stop * SLOT_MS - (BEFORE_MIDNIGHT_MS if stop % DAY == 0 else 1)
        if start > period.start and start % DAY:
            from_ms -= 1

        footer = ["table\tlab-a\tit had no owner before"]
        footer.append(f"chunk\t0\t{epoch}\t{number}\t{number + 1}\t{from_ms}\t{to_ms}")
        rows = []
        for name, readings in sorted(tags.items()):
            slots = [slot for slot in range(start, stop) if slot in readings]
            _, unit = next(iter(readings.values()))
            footer.append(f"tag\t{len(slots)}\t0\tf64\t{name}\t{unit}\t60000")
            rows += [_row(f"{segment}/{name}", slot, readings[slot][0]) for slot in slots]

        schema = _SCHEMA.with_metadata({"labkeeper": "\n".join(footer) + "\n"})
        name = f"{segment}.{moment(start).date()}.{1000 * epoch + number}.parquet"
        pyarrow.parquet.write_table(
            pyarrow.Table.from_pylist(rows, schema), folder / name, compression="zstd"
        )


_SCHEMA = pyarrow.schema(
    [
        pyarrow.field("tag", pyarrow.string(), nullable=False),
        pyarrow.field("time", pyarrow.timestamp("ms", "UTC"), nullable=False),
        pyarrow.field("value", pyarrow.float64()),
        pyarrow.field("text", pyarrow.string()),
        pyarrow.field("quality", pyarrow.string(), nullable=False),
    ]
)


def _row(tag, slot, number):
    quality = "bad:timeout" if number is None else "good"
    return {"tag": tag, "time": slot * SLOT_MS, "value": number, "quality": quality}
