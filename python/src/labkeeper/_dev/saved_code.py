"""Makes a run under `labkeeper dev` execute the saved code, whichever client has started it.

The program's process begins a run only while its copy equals the saved files. Otherwise the start
waits, `dev` reloads the program, and the new process begins the run. The process holds the edit
lock until the run's checkpoint is stored, and `dev` holds it during a load. A reload therefore
never overlaps the beginning of a run.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from ..driver._execution._port import ConfigError
from .folder import Folder

# The directory of `labkeeper dev`. Only the processes of its drivers have this variable.
ROOT_VARIABLE = "LABKEEPER_DEV_ROOT"


class Verdict(NamedTuple):
    must_wait: bool = False
    failure: str = ""
    """Why the run must fail before it begins; empty if it need not."""


def saved_digest(source: Path) -> str:
    """Returns the digest of the saved files, or an empty text if they cannot be read."""
    # It is slow to import, and a program on a site does not need it.
    from ..driver._deployment._script import open_code

    try:
        return open_code(source).digest()
    except (ConfigError, OSError):
        return ""


@contextlib.contextmanager
def beginning_run(device_path: str, running_copy: str, is_resumed: bool) -> Iterator[Verdict]:
    """Decides whether the process of SEGMENT/DEVICE may begin a run. The verdict is valid inside
    the block.
    """
    root = os.environ.get(ROOT_VARIABLE)
    if not root or is_resumed:
        yield Verdict()
        return

    folder = Folder(Path(root))
    with folder.editing():
        yield _verdict(folder, device_path.rpartition("/")[2], running_copy)


def _verdict(folder: Folder, name: str, running_copy: str) -> Verdict:
    device = folder.devices().get(name)
    load = folder.last_load(name)
    if not device or not load:  # Nothing would reload it.
        return Verdict()

    if saved_digest(folder.root / device.path) != load.saved:
        return Verdict(must_wait=True)
    if load.error:
        # The last line of a traceback is the error.
        reason = load.error.strip().splitlines()[-1]
        return Verdict(failure=f"{device.path} was not loaded, so it was not run: {reason}")

    # The node is about to replace this process.
    return Verdict(must_wait=load.copy != running_copy)
