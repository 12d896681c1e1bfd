"""Files that only their owner can read, and that a power cut leaves either old or new."""

import os
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

# Windows does not replace a file that is open. A reader or a virus scanner has a small file open
# for milliseconds.
_BUSY_S = 0.5


def make_private_folder(folder: Path) -> None:
    """Creates the folder if necessary. On Windows, Python 3.11.10, 3.12.4 and later turn this mode
    into an access control list.
    """
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)


def replace_file(file: Path, text: str) -> None:
    descriptor, temporary = tempfile.mkstemp(prefix=f".{file.name}.", dir=file.parent)
    try:
        with open(descriptor, "wb") as new:
            new.write(text.encode())
            new.flush()
            os.fsync(descriptor)
        _replace(temporary, file)
    finally:
        Path(temporary).unlink(missing_ok=True)

    if sys.platform != "win32":
        folder = os.open(file.parent, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)


def _replace(source: str, target: Path) -> None:
    deadline = time.monotonic() + _BUSY_S
    while sys.platform == "win32" and time.monotonic() < deadline:
        with suppress(PermissionError):
            return os.replace(source, target)
        time.sleep(0.01)
    os.replace(source, target)
