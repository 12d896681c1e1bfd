"""Flow control for pushed samples, without I/O. All samples are sent while there is credit, and
otherwise only the rest of one block and the newest sample of each tag.
"""

from collections import Counter, deque
from dataclasses import dataclass, field
from itertools import islice

from .._declarations._class import Value

CREDIT = 1_000
# The most samples in one message. With the longest names and strings, they fill a third of a frame.
BATCH_MAX = 1_000

Columns = dict[str, list[Value | None]]


@dataclass
class Batch:
    """The content of one message. The node processes `dropped`, `samples` and `blocks` in this
    order.
    """

    dropped: dict[str, int] = field(default_factory=dict)
    samples: list[tuple[str, Value | None]] = field(default_factory=list)
    blocks: list[tuple[list[float], Columns]] = field(default_factory=list)
    size: int = 0


@dataclass
class _WaitingBlock:
    times: list[float]
    columns: Columns
    next_row: int = 0

    def rows_left(self) -> int:
        return len(self.times) - self.next_row

    def take(self, rows: int) -> tuple[list[float], Columns]:
        part = slice(self.next_row, self.next_row + rows)
        self.next_row += rows
        return self.times[part], {name: values[part] for name, values in self.columns.items()}


class Pushes:
    def __init__(self) -> None:
        self._credit, self._sends_blocks = CREDIT, False
        self._ready: deque[Batch] = deque()
        # The newest value of each tag that waits for credit, and the number of samples that it has
        # replaced.
        self._newest: dict[str, tuple[Value | None, int]] = {}
        # Only one block waits for credit, so that an overload cannot delay samples without end.
        self._block: _WaitingBlock | None = None

    def start(self, extra_credit: int) -> None:
        """Applies the node's hello. A node that grants no extra credit gets a block as single
        samples.
        """
        self._sends_blocks = extra_credit > 0
        self.grant(extra_credit)

    def add(self, name: str, value: Value | None, replaced: int = 0) -> None:
        if name in self._newest:
            replaced += self._newest[name][1] + 1
        self._newest[name] = value, replaced
        self.grant(0)

    def add_block(self, times: list[float], columns: Columns) -> None:
        if not times:
            return

        is_behind = self._block is not None or bool(self._newest)
        if self._sends_blocks and not is_behind:
            self._block = _WaitingBlock(times, columns)
            self.grant(0)
            return

        # A single sample gets its time on arrival, so old rows must not wait as single samples.
        rows = 0 if is_behind else min(len(times), self._credit // len(columns))
        for row in range(rows):
            for name, values in columns.items():
                self.add(name, values[row])
        if rows < len(times):
            for name, values in columns.items():
                self.add(name, values[-1], len(times) - rows - 1)

    def grant(self, credit: int) -> None:
        self._credit += credit

        # An interlock's input must not wait for a long block of other tags.
        self._release_newest()
        if self._block is not None:
            self._release_rows(self._block)
            self._release_newest()

    def _release_newest(self) -> None:
        """Uses credit for the waiting samples, except those that must follow the waiting block."""
        if not self._credit:
            return

        in_block = self._block.columns if self._block else {}
        names = (name for name in self._newest if name not in in_block)
        for name in list(islice(names, self._credit)):
            value, replaced = self._newest.pop(name)
            follows_block = bool(self._ready and self._ready[-1].blocks)
            batch = self._reserve(1, starts_batch=replaced > 0 or follows_block)
            batch.samples.append((name, value))
            if replaced:
                batch.dropped[name] = replaced

    def _release_rows(self, block: _WaitingBlock) -> None:
        width = len(block.columns)
        rows_per_batch = max(1, BATCH_MAX // width)
        while rows := min(block.rows_left(), rows_per_batch, self._credit // width):
            self._reserve(rows * width).blocks.append(block.take(rows))

        if not block.rows_left():
            self._block = None

    def _reserve(self, count: int, *, starts_batch: bool = False) -> Batch:
        """Uses credit for so many samples, and returns the batch for them."""
        if starts_batch or not self._ready or self._ready[-1].size + count > BATCH_MAX:
            self._ready.append(Batch())
        self._credit -= count
        self._ready[-1].size += count
        return self._ready[-1]

    def is_ready(self) -> bool:
        return bool(self._ready)

    def take(self) -> Batch:
        """Returns the next message, which is empty if nothing may be sent."""
        return self._ready.popleft() if self._ready else Batch()

    def discard(self) -> Batch:
        """Gives up all waiting samples, and returns the message that counts them."""
        dropped = Counter({name: replaced + 1 for name, (_, replaced) in self._newest.items()})
        for batch in self._ready:
            dropped.update(batch.dropped)
            dropped.update(name for name, _ in batch.samples)
            for times, columns in batch.blocks:
                dropped.update(dict.fromkeys(columns, len(times)))
        if self._block:
            dropped.update(dict.fromkeys(self._block.columns, self._block.rows_left()))

        self._block = None
        self._ready.clear()
        self._newest.clear()
        return Batch(dropped=dict(dropped))
