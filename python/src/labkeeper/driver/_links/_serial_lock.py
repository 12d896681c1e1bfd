"""Lets one node at a time use a serial port, while the devices of that node can share it.

A shared `flock` already keeps a gate and the tools away, but it cannot tell two nodes apart. Each
process therefore also takes a shared lock on one byte of the port, whose offset identifies its
group. It then checks that no other byte is locked. If two groups arrive together, at least one sees
the other. The kernel releases the lock with the descriptor, even after a crash.
"""

from __future__ import annotations

import hashlib
import os
import struct
import sys
from collections.abc import Callable

IN_USE = "a node, a gate or another program is using it; stop that first"
# `struct flock` on Linux: the type, whence, the start, the length and a process id.
_FLOCK = struct.Struct("hhqqi0q")
# The offset is a signed number of 64 bits, so it takes this many bytes of a hash.
_OFFSET_BYTES = 7


class _Process:
    """This process. Without a node, it shares a port with no other."""

    def __init__(self) -> None:
        self.node = f"tool {os.getpid()}"
        self.on_lock: Callable[[], None] = lambda: None


_process = _Process()


def join_node(node: str, on_lock: Callable[[], None]) -> None:
    """Declares which node has started this process. `on_lock` is called whenever it gets a port."""
    _process.node = node
    _process.on_lock = on_lock


def lock(descriptor: int, address: str) -> None:
    """Raises `BlockingIOError` if another group has the port. The caller then closes it.

    A node gives turns only to devices with the same address. Another name for the same port is
    therefore another group.
    """
    if sys.platform != "linux":  # No node runs there.
        return
    import fcntl

    def request(command: int, kind: int, start: int, length: int) -> int:
        result = fcntl.fcntl(descriptor, command, _FLOCK.pack(kind, os.SEEK_SET, start, length, 0))
        return int(_FLOCK.unpack(result)[0])

    digest = hashlib.sha256(repr((_process.node, address)).encode()).digest()
    offset = 1 + int.from_bytes(digest[:_OFFSET_BYTES])
    request(fcntl.F_OFD_SETLK, fcntl.F_RDLCK, offset, 1)

    # A length of 0 means all later bytes.
    for start, length in ((0, offset), (offset + 1, 0)):
        if request(fcntl.F_OFD_GETLK, fcntl.F_WRLCK, start, length) != fcntl.F_UNLCK:
            raise BlockingIOError
    _process.on_lock()


def lock_own_port(descriptor: int, *, is_exclusive: bool) -> None:
    """Locks a port that a driver has opened by itself. With `is_exclusive`, pyserial already holds
    an exclusive `flock`.
    """
    import fcntl

    if not is_exclusive:
        fcntl.flock(descriptor, fcntl.LOCK_NB | fcntl.LOCK_SH)
    lock(descriptor, "own")
