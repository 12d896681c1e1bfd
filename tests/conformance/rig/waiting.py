"""Waiting for conditions, and the switches that decide how long a run is and whether it checks wall
time.
"""

import os
import time
from collections.abc import Callable
from typing import TypeVar

from harness import DEADLINE_S

T = TypeVar("T")

IS_FULL = bool(os.environ.get("LABKEEPER_FULL"))
# A timed run uses the default timing and checks bounds on wall time, so it needs an idle machine.
IS_TIMED = bool(os.environ.get("LABKEEPER_TIMED"))
# A device's timeout: the default, or a time that an instrument on a busy host meets.
TIMEOUT_S = 1 if IS_TIMED else 3
# A timeout that a check waits out. A busy host still commits a command within it.
COMMIT_S = 10


def expect(
    description: str,
    observe: Callable[[], T],
    holds: Callable[[T], object] = bool,
    *,
    extra_s: float = 0,
) -> T:
    """Returns the first observation that holds. `extra_s` extends the deadline by a long delay of
    the product.
    """
    end = time.monotonic() + DEADLINE_S + extra_s
    while not holds(seen := observe()):
        if time.monotonic() > end:
            raise AssertionError(f"timed out waiting until {description}; last seen: {seen!r:.700}")
        time.sleep(0.05)
    return seen
