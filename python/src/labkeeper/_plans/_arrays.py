"""Plans that fetch the arrays of array tags. NumPy is imported only when an array is needed."""

from __future__ import annotations

import importlib
import math
from collections.abc import Mapping, Sequence
from typing import Any

from .._formats._time import Duration
from .._rpc import _wire
from .._rpc._core import OpenStream, Plan, read_stream
from .._rpc._session import Session
from .._rpc._web import Refusal, TransportError
from .._rpc._wire import Message
from ..errors import Rejected
from ..types import Reading
from . import _tags

# The NumPy type of each element type.
DTYPES = {
    "u8": "uint8",
    "i8": "int8",
    "u16": "uint16",
    "i16": "int16",
    "u32": "uint32",
    "i32": "int32",
    "u64": "uint64",
    "i64": "int64",
    "f32": "float32",
    "f64": "float64",
}
# The time that a node gets for each message, in addition to the attempt's timeout. A message has
# 256 KiB, which takes 2 s at 1 Mbit/s.
MESSAGE_TIMEOUT_S = 2.0
_GET = "ArrayService/GetArray"
_UNIMPLEMENTED = 12  # A gRPC status code.


def array(session: Session, tag: str, *, timeout: Duration | None = None) -> Plan[Reading]:
    """Returns the latest array of an array tag, without reading the device. The reading's `value`
    is a NumPy array.

    If the owner has no array, the quality is bad and `value` is None. A new owner has none until it
    has read the tag.

    Args:
        tag: The array tag.
        timeout: How long nodes are tried. The default is the lab's timeout.

    Examples:
        >>> lab.array("hall/spec/wavelengths").value
        array([400., 500., 600.])
    """
    reading, value = yield from _fetch(session, tag, session.until(timeout))
    return _tags.to_readings([tag], {tag: reading}, {tag: value})[tag]


def fetch_measured(
    session: Session, measured: Mapping[str, Message], until: float
) -> Plan[dict[str, Any] | None]:
    """Fetches the arrays of the `TagReading` messages that were just measured. Returns None if a
    takeover has lost one of them.

    A later read may have replaced an array. The message then gets the time and the summary of that
    read.
    """
    arrays: dict[str, Any] = {}
    for tag, reading in measured.items():
        if not reading.is_array:
            continue

        arrays[tag] = None
        if not _wire.quality(reading.sample.quality).startswith("bad"):
            latest, arrays[tag] = yield from _fetch(session, tag, until)
            if arrays[tag] is None or latest.sample.time_unix_ns < reading.sample.time_unix_ns:
                return None

            reading.sample.time_unix_ns = latest.sample.time_unix_ns
            reading.sample.value.CopyFrom(latest.sample.value)
    return arrays


def to_numpy(element: str, shape: Sequence[int], data: bytearray) -> Any:
    """Returns an array that uses the memory of `data`. Raises `ValueError` if the data does not
    match the shape.
    """
    numpy = _import_numpy()
    dtype = numpy.dtype(DTYPES[element]).newbyteorder("<")
    if len(data) != math.prod(shape) * dtype.itemsize:
        raise ValueError(
            f"{len(data)} bytes do not match the type {element} and the shape {list(shape)}"
        )

    little_endian = numpy.frombuffer(data, dtype)
    native = little_endian.astype(DTYPES[element], copy=False)
    return native.reshape(tuple(shape))


def _import_numpy() -> Any:
    try:
        return importlib.import_module("numpy")
    except ModuleNotFoundError as error:
        raise ModuleNotFoundError(
            "array tags need NumPy: pip install 'labkeeper[numpy]'", name=error.name
        ) from None


def _fetch(session: Session, tag: str, until: float) -> Plan[tuple[Message, Any]]:
    """Returns the tag's `TagReading` message, and its array or None."""
    _import_numpy()
    request = _wire.encode(_GET, {"tag": tag})

    def attempt(endpoint: str, attempt_timeout: float) -> Plan[tuple[Message, Any]]:
        yield OpenStream(endpoint, _GET, request, attempt_timeout)
        header = None
        data = bytearray()

        try:
            while messages := (yield from read_stream(_GET, attempt_timeout + MESSAGE_TIMEOUT_S)):
                header = messages[0] if header is None else header
                for message in messages:
                    data += message.data
        except Refusal as refusal:
            if refusal.status == _UNIMPLEMENTED:
                raise Rejected(
                    f"the node at {endpoint} is too old for arrays",
                    "LAB4016",
                    "Install 0.3 or later on every node.",
                ) from None
            raise

        if header is None:
            raise TransportError("the response has no message")
        if header.element and header.element not in DTYPES:
            raise Rejected(
                f"{tag} has the unknown element type {header.element}",
                "LAB5001",
                "Upgrade the labkeeper package.",
            )

        try:
            value = to_numpy(header.element, header.shape, data) if header.element else None
        except ValueError as error:
            raise TransportError(error) from None
        return header.reading, value

    # A partitioned node would keep serving a stale array.
    yield from session.nodes.switch_if_partitioned(session.nodes.order[0])
    return (yield from session.nodes.with_failover(attempt, until))
