"""gRPC-Web over HTTP/1.1, without I/O. A connection carries one call at a time.

A body is a sequence of frames, each with a flag, a length and a payload. If a call fails
immediately, its status is in the headers. Otherwise the status is in the last frame.
"""

import binascii
from datetime import UTC, datetime
from functools import lru_cache
from urllib.parse import unquote

import h11

from . import _wire

# The largest message is the first of a watch. At 200 bytes per tag, this limit allows a million
# tags.
MESSAGE_BYTES_MAX = 256 << 20
_HEADER_BYTES = 5
_MESSAGE = 0
_TRAILERS = 0x80
_UNIMPLEMENTED = b"12"
_MONTHS = b"Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split()
_WRONG_PORT = "is it the gRPC port (7600) of a node of version 0.2 or later?"


class TransportError(Exception):
    """The call got no valid response. If `sent` is false, the node has not received the request."""

    def __init__(self, cause: object, *, sent: bool = True) -> None:
        super().__init__("timed out" if isinstance(cause, TimeoutError) else str(cause))
        self.sent = sent
        self.timed_out = isinstance(cause, TimeoutError)
        # Only `ssl.SSLCertVerificationError` has this attribute, and `ssl` is slow to import.
        self.is_untrusted = hasattr(cause, "verify_code")


class Refusal(Exception):
    """The node responded with a status other than OK."""

    def __init__(
        self, status: int, message: str, code: str = "", remedy: str = "", tag: str = ""
    ) -> None:
        super().__init__(message)
        self.status = status
        self.message = message
        self.code = code
        self.remedy = remedy
        self.tag = tag


class GrpcWebCodec:
    """The protocol state of one connection."""

    def __init__(self, endpoint: str, token: str) -> None:
        self.token = token
        self._http = h11.Connection(h11.CLIENT)
        self._headers: tuple[tuple[str, str], ...] = (
            ("host", endpoint),
            ("content-type", "application/grpc-web+proto"),
        )
        if token:
            self._headers += (("authorization", f"Bearer {token}"),)
        self._body = bytearray()
        self._status: dict[bytes, bytes] = {}
        self.messages: list[bytes] = []
        self.date: float | None = None
        self.is_complete = False

    @property
    def is_reusable(self) -> bool:
        return (
            self.is_complete
            and self._http.our_state is h11.DONE
            and self._http.their_state is h11.DONE
        )

    def request(self, method: str, message: bytes) -> bytes:
        if self.is_complete:
            self._http.start_next_cycle()
        self.is_complete = False
        frame = bytes([_MESSAGE]) + len(message).to_bytes(4) + message
        send = self._http.send
        return (
            send(_request_head(method, self._headers, len(frame)))
            + send(h11.Data(frame))
            + send(_END)
        )

    def receive(self, data: bytes) -> None:
        """Processes received bytes. Empty data means that the connection was closed."""
        if not data:
            raise TransportError("the node closed the connection")

        try:
            self._http.receive_data(data)
            while not self.is_complete and (event := self._http.next_event()) is not h11.NEED_DATA:
                if type(event) is h11.Data:
                    self._body += event.data
                elif type(event) is h11.Response:
                    self._begin(event)
                elif type(event) is h11.EndOfMessage:
                    self.is_complete = True
        except h11.ProtocolError:
            raise TransportError(f"the response is not HTTP/1.1: {_WRONG_PORT}") from None
        self._split_frames()

    def take(self) -> list[bytes]:
        """Returns the messages that have arrived. Raises if the call has failed."""
        messages = self.messages
        self.messages = []
        if self.is_complete and (self._body or self._status.get(b"grpc-status") != b"0"):
            raise self._failure()
        return messages

    def _failure(self) -> Exception:
        status = self._status.get(b"grpc-status", b"")
        if self._body or not status.isdigit():
            return TransportError("the response is truncated")

        try:
            code, metadata = _wire.code_and_metadata(
                binascii.a2b_base64(self._status.get(b"grpc-status-details-bin", b"") + b"==")
            )
        except (binascii.Error, _wire.DecodeError):
            return TransportError("the response has an invalid status")

        default = (
            b"the node is too old for this request; upgrade it"
            if status == _UNIMPLEMENTED
            else b"gRPC status " + status
        )
        return Refusal(
            int(status),
            unquote(self._status.get(b"grpc-message", default)),
            code,
            metadata.get("remedy", ""),
            metadata.get("tag", ""),
        )

    def _begin(self, response: h11.Response) -> None:
        self._status = {name.lower(): value for name, value in response.headers.raw_items()}
        if not self._status.get(b"content-type", b"").startswith(b"application/grpc"):
            raise TransportError(
                f"the response is HTTP {response.status_code}, not gRPC-Web: {_WRONG_PORT}"
            )
        self.date = _date(self._status.get(b"date", b""))

    def _split_frames(self) -> None:
        body = self._body
        while len(body) >= _HEADER_BYTES:
            flag = body[0]
            end = _HEADER_BYTES + int.from_bytes(body[1:_HEADER_BYTES])
            if flag not in (_MESSAGE, _TRAILERS) or end > MESSAGE_BYTES_MAX:
                raise TransportError(f"invalid frame of kind {flag} with {end} bytes")
            if len(body) < end:
                return

            frame = bytes(memoryview(body)[_HEADER_BYTES:end])
            del body[:end]
            if flag == _MESSAGE:
                self.messages.append(frame)
            else:
                lines = (line.partition(b":") for line in frame.splitlines())
                self._status = {name.lower(): value.strip() for name, _, value in lines}


_END = h11.EndOfMessage()


# A script reuses a few dozen request heads, and h11 validates every header of a new one.
@lru_cache(maxsize=256)
def _request_head(method: str, headers: tuple[tuple[str, str], ...], length: int) -> h11.Request:
    return h11.Request(
        method="POST",
        target=f"/labkeeper.v1.{method}",
        headers=[*headers, ("content-length", str(length))],
    )


@lru_cache(maxsize=1)
def _date(text: bytes) -> float | None:
    """Parses "Fri, 25 Dec 2026 04:47:55 GMT". `strptime` depends on the locale, which Qt sets, and
    `email` is slow to import.
    """
    try:
        _, day, month, year, hour, minute, second, _ = text.replace(b":", b" ").split()
        return datetime(
            int(year),
            _MONTHS.index(month) + 1,
            int(day),
            int(hour),
            int(minute),
            int(second),
            tzinfo=UTC,
        ).timestamp()
    except (ValueError, OverflowError):
        return None
