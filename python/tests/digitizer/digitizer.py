"""A digitizer with fifty channels at 1 kHz. The whole part of each value is the number of its
sample, and the rest is noise.
"""

import random
import threading
import time

from labkeeper.driver import Driver, Pushed, action

RATE, BLOCK = 1_000, 100
# bench_blocks.py replaces the next line in a copy, for other rates.
TAGS = 50
CHANNELS = [f"c{number:02}" for number in range(TAGS)]


class Digitizer(Driver):
    vars().update({name: Pushed(float) for name in CHANNELS})

    @action
    def acquire(self, samples: int) -> None:
        threading.Thread(target=self._acquire, args=(samples,), daemon=True).start()

    def _acquire(self, samples: int) -> None:
        start, noise = time.time(), random.Random(1).random
        for first in range(0, samples, BLOCK):
            numbers = range(first, first + BLOCK)
            time.sleep(max(0, start + numbers.stop / RATE - time.time()))
            self.push_block(
                [start + n / RATE for n in numbers],
                {name: [n + noise() / 2 for n in numbers] for name in CHANNELS},
            )
