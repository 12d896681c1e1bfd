"""Checks the times of a block, and converts them to the monotonic clock. The node relates that
clock to its own.
"""

import time
from collections.abc import Iterable
from itertools import pairwise

# Older data belongs in an import. The limit also catches times that count from the start of an
# acquisition.
AGE_S_MAX = 60
# A larger lead is a wrong clock, and not a rounding error or a small drift.
LEAD_S_MAX = 1


def to_monotonic(times: Iterable[float]) -> list[float]:
    seconds = list(map(float, times))
    now = time.time()
    if not all(earlier <= later for earlier, later in pairwise(seconds)):
        raise ValueError("the times of a block must not decrease; sort its samples")
    for value in seconds[:1] + seconds[-1:]:
        if not -AGE_S_MAX <= value - now <= LEAD_S_MAX:
            raise ValueError(
                f"a time of the block is {value - now:+.3f} s from now; pass times of the last "
                f"{AGE_S_MAX} s, as time.time() gives them"
            )

    # A thread switch between the two calls makes their difference too small.
    offset = max(time.time() - time.monotonic() for _ in range(2))
    return [value - offset for value in seconds]
