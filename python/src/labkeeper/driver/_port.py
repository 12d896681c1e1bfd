"""Either end of the port between a node and a driver's process: `port.proto` in frames."""

from __future__ import annotations

import threading
from typing import IO, Any

from .._wire import DecodeError, pb
from ..errors import BadQuality, Rejected
from ._link import DeviceError

PROTOCOL = 1
MESSAGE_BYTES_MAX = 1 << 20
# Of an error's words and a traceback's end: 100 lines.
WORDS_MAX = 8_000


class Misdeclared(Exception):
    """What was declared or asked for does not fit the code; the message says what to do."""


# By the numbers of PortFailure.Kind.
_FAILURES: list[type[Exception]] = [ConnectionError, TimeoutError, DeviceError, Misdeclared]


def printable(words: str) -> str:
    """Protobuf takes no lone surrogates, which file names and libraries leave in messages."""
    return words.encode(errors="replace").decode()


def failure(error: BaseException) -> Any:
    if isinstance(error, BadQuality | Rejected):  # of one computed tag, which leaves the others good
        error = DeviceError(error.message)
    kind = next((number for number, kind in enumerate(_FAILURES) if isinstance(error, kind)), 0)
    return pb.PortFailure(kind=kind, message=printable(str(error)[:500]) or type(error).__name__)


def raised(failure: Any) -> Exception:
    return _FAILURES[failure.kind if failure.kind < len(_FAILURES) else 0](failure.message)


class Port:
    """One thread receives; any may send."""

    def __init__(self, reader: IO[bytes], writer: IO[bytes]) -> None:
        self._reader, self._writer = reader, writer
        self._sending = threading.Lock()

    def send(self, message: Any) -> None:
        body = message.SerializeToString()
        if len(body) > MESSAGE_BYTES_MAX:
            raise ValueError(f"{len(body)} bytes are more than a frame holds; send at most 1 MB at a time")
        with self._sending:
            self._writer.write(len(body).to_bytes(4) + body)
            self._writer.flush()

    def receive(self, kind: Any) -> Any:
        """The next message; `OSError` at the end, and for what is no frame."""
        length = int.from_bytes(self._exactly(4))
        if length > MESSAGE_BYTES_MAX:
            raise ConnectionError(f"a frame of {length} bytes was announced")
        body = self._exactly(length)
        try:
            return kind.FromString(body)
        except DecodeError as error:
            raise ConnectionError("a frame is no message of the port") from error

    def _exactly(self, count: int) -> bytes:
        if len(data := self._reader.read(count)) < count:
            raise ConnectionError("the port is closed")
        return data
