"""The `labkeeper` command of the wheel `labkeeper-node`. `scripts/package/node_wheel.py` packs this
module with the program.
"""

import os
import sys

PROGRAM = os.path.join(os.path.dirname(__file__), "labkeeper")


def main() -> None:
    """Replaces this process with the program. `labkeeper driver` then uses this environment's
    Python, even if it is not activated.
    """
    os.environ.setdefault("LABKEEPER_PYTHON", sys.executable)
    os.execv(PROGRAM, [PROGRAM, *sys.argv[1:]])
