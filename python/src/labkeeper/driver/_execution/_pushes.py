"""Flow control for pushed samples, without I/O. All samples are sent while there is credit, and
otherwise only the newest of each tag.
"""

from collections import Counter, deque
from dataclasses import dataclass, field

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


class Pushes:
    def __init__(self) -> None:
        self._credit = CREDIT
        self._sends_blocks = False
        self._ready: deque[Batch] = deque()
        # The newest value of each tag that waits for credit, and the number of samples that it has
        # replaced.
        self._newest: dict[str, tuple[Value | None, int]] = {}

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
        rows = min(len(times), self._credit // len(columns))
        step = max(1, BATCH_MAX // len(columns)) if self._sends_blocks else 1
        for start in range(0, rows, step):
            part = slice(start, min(rows, start + step))
            if self._sends_blocks:
                batch = self._reserve((part.stop - start) * len(columns))
                batch.blocks.append(
                    (times[part], {name: values[part] for name, values in columns.items()})
                )
            else:
                for name, values in columns.items():
                    self.add(name, values[start])

        if rows < len(times):
            for name, values in columns.items():
                self.add(name, values[-1], len(times) - rows - 1)

    def grant(self, credit: int) -> None:
        self._credit += credit
        while self._credit and self._newest:
            name = next(iter(self._newest))
            value, replaced = self._newest.pop(name)
            follows_block = bool(self._ready and self._ready[-1].blocks)
            batch = self._reserve(1, starts_batch=replaced > 0 or follows_block)
            batch.samples.append((name, value))
            if replaced:
                batch.dropped[name] = replaced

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
        self._ready.clear()
        self._newest.clear()
        return Batch(dropped=dict(dropped))
