"""How the kernel of Linux ends a driver's process and its children, with no help from the process or from the node."""

from __future__ import annotations

import ctypes
import fcntl
import os
import signal
import socket
import time

_TIMER_ABSTIME = 1
# What a long holds on a Raspberry Pi of 32 bits: 68 years after its start.
_SECONDS_MAX = 2**31 - 1


class _Event(ctypes.Structure):
    """struct sigevent; with `notify` left at 0 it asks for a signal."""

    _fields_ = (("value", ctypes.c_void_p), ("signal", ctypes.c_int), ("notify", ctypes.c_int), ("rest", ctypes.c_byte * 64))


class KillTimer:
    """SIGKILL at a moment of CLOCK_BOOTTIME: also for a process that is stopped, or whose interpreter lock a library holds."""

    def __init__(self) -> None:
        libc = ctypes.PyDLL(None, use_errno=True)
        self._libc = libc if hasattr(libc, "timer_create") else ctypes.PyDLL("librt.so.1", use_errno=True)
        self._id = ctypes.c_void_p()
        _checked(self._libc.timer_create(time.CLOCK_BOOTTIME, ctypes.byref(_Event(signal=signal.SIGKILL)), ctypes.byref(self._id)))
        self._bond = _bond()

    def move(self, moment_ns: int) -> None:
        seconds, nanoseconds = divmod(moment_ns, 10**9)
        once = (ctypes.c_long * 4)(0, 0, min(seconds, _SECONDS_MAX), nanoseconds)
        _checked(self._libc.timer_settime(self._id, _TIMER_ABSTIME, once, None))


def _checked(result: int) -> None:
    if result:
        raise RuntimeError(f"the kernel refuses the lease's timer: {os.strerror(ctypes.get_errno())}")


def _bond() -> tuple[socket.socket, socket.socket]:
    """Children inherit no timer. Of two connected sockets, the one that the dying process closes last kills its group, as the signal
    that its peer is gone."""
    ends = socket.socketpair()
    for end in ends:
        fcntl.fcntl(end, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(end, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(end, fcntl.F_SETFL, os.O_ASYNC)
        os.register_at_fork(after_in_child=end.close)
    return ends
