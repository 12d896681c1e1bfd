"""Both ends of the protocol between a node and a driver process: the messages of `port.proto` in
length-prefixed frames.
"""

from __future__ import annotations

import contextlib
import os
import socket
import struct
import sys
import threading
from collections.abc import Iterator
from typing import IO, Any

from ..._rpc._wire import DecodeError, pb
from ...errors import BadQuality, Rejected
from .._links._errors import is_visa_timeout
from .._links._link import DeviceError

PROTOCOL = 1
MESSAGE_BYTES_MAX = 1 << 20
# The number of characters that are sent from the end of a traceback: about 100 lines.
TRACEBACK_CHARS_MAX = 8_000


class ConfigError(Exception):
    """The configuration or the request does not match the driver's code. The message includes the
    remedy.
    """


# Indexed by the numbers of PortFailure.Kind.
_FAILURES: list[type[Exception]] = [ConnectionError, TimeoutError, DeviceError, ConfigError]


def printable(text: str) -> str:
    """Replaces lone surrogates, which protobuf rejects. File names and libraries can leave them in
    messages.
    """
    return text.encode(errors="replace").decode()


def failure(error: BaseException) -> Any:
    # This affects one computed tag, and the others stay good.
    if isinstance(error, BadQuality | Rejected):
        error = DeviceError(error.message)
    if is_visa_timeout(error):
        error = TimeoutError(str(error))
    kind = next((number for number, kind in enumerate(_FAILURES) if isinstance(error, kind)), 0)
    return pb.PortFailure(kind=kind, message=printable(str(error)[:500]) or type(error).__name__)


def to_exception(failure: Any) -> Exception:
    return _FAILURES[failure.kind if failure.kind < len(_FAILURES) else 0](failure.message)


class Port:
    """A framed connection. Only one thread may receive, and any thread may send."""

    def __init__(self, reader: IO[bytes], writer: IO[bytes]) -> None:
        self._reader = reader
        self._writer = writer
        self._sending = threading.Lock()

    def send(self, message: Any) -> None:
        body = message.SerializeToString()
        if len(body) > MESSAGE_BYTES_MAX:
            raise ValueError(
                f"{len(body)} bytes do not fit into a frame; send at most 1 MB at a time"
            )
        with self._sending:
            self._writer.write(len(body).to_bytes(4) + body)
            self._writer.flush()

    def receive(self, kind: Any) -> Any:
        """Returns the next message. Raises `OSError` at the end of the stream and for an invalid
        frame.
        """
        length = int.from_bytes(self._read_exactly(4))
        if length > MESSAGE_BYTES_MAX:
            raise ConnectionError(f"a frame of {length} bytes exceeds the limit")
        body = self._read_exactly(length)
        try:
            return kind.FromString(body)
        except DecodeError as error:
            raise ConnectionError("a frame does not contain a valid message") from error

    def fileno(self) -> int:
        """Returns the descriptor from which it receives."""
        return self._reader.fileno()

    def peer(self) -> str | None:
        """Identifies the process that has created the socket, on Linux. That is the node, even if a
        launcher has started this process. A driver host has pipes instead.
        """
        if sys.platform != "linux":
            return None

        with contextlib.suppress(OSError), self._socket() as stream:
            credentials = struct.Struct("iII")
            raw = stream.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, credentials.size)
            process_id, _, _ = credentials.unpack(raw)
            # Nodes in two containers can have the same process id.
            return f"{os.readlink('/proc/self/ns/pid')} {process_id}"
        return None

    def limit_silence(self, seconds: int) -> None:
        """Makes `receive` fail after this time without a message. The port must have a `peer`."""
        with self._socket() as stream:
            stream.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", seconds, 0))

    @contextlib.contextmanager
    def _socket(self) -> Iterator[socket.socket]:
        # With SOCK_NONBLOCK, Python leaves the descriptor's mode alone. Otherwise it would make it
        # non-blocking if a driver has called `socket.setdefaulttimeout`.
        kind = socket.SOCK_STREAM | socket.SOCK_NONBLOCK
        stream = socket.socket(socket.AF_UNIX, kind, fileno=self._reader.fileno())
        try:
            yield stream
        finally:
            stream.detach()

    def _read_exactly(self, count: int) -> bytes:
        data = b""
        while len(data) < count:
            # The result is None after the time of `limit_silence`.
            if not (part := self._reader.read(count - len(data))):
                raise ConnectionError("the port is closed")
            data += part
        return data
