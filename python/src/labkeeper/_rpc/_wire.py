"""The only module that uses protobuf directly.

Message classes are built from the packaged descriptors, in a private pool. Generated code would
work with only a few versions of the protobuf library, and a lab's environment may have any version.
"""

import numbers
import os
from functools import cache
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.message import DecodeError as DecodeError

from .._formats._scalars import has_masked, unwrap

Message = Any
Value = bool | int | float | str

_pool: Any = descriptor_pool.DescriptorPool()
_package = os.path.dirname(os.path.dirname(__file__))
with open(os.path.join(_package, "descriptors.bin"), "rb") as _descriptors:
    for _file in descriptor_pb2.FileDescriptorSet.FromString(_descriptors.read()).file:
        _pool.Add(_file)


class _Messages:
    """Creates message classes on demand: `pb.GetTagsRequest` is the class of that message."""

    def __getattr__(self, name: str) -> Any:
        try:
            cls = message_factory.GetMessageClass(
                _pool.FindMessageTypeByName(f"labkeeper.v1.{name}")
            )
        except KeyError:
            raise AttributeError(name) from None
        setattr(self, name, cls)
        return cls


pb = _Messages()


@cache
def _types(method: str) -> tuple[Any, Any]:
    service, name = method.split("/")
    found = _pool.FindServiceByName(f"labkeeper.v1.{service}").methods_by_name[name]
    return getattr(pb, found.input_type.name), getattr(pb, found.output_type.name)


def encode(method: str, fields: dict[str, Any]) -> bytes:
    """Encodes the request of a method such as "TagService/GetTags"."""
    return bytes(_types(method)[0](**fields).SerializeToString())


def decode(method: str, data: bytes) -> Message:
    """Decodes one response message of a method."""
    return _types(method)[1].FromString(data)


@cache
def enum_name(enum: str, number: int) -> str:
    """Returns an enum value's name as the CLI prints it, such as "verify_failed". A value from a
    later version is "unspecified".
    """
    values = _pool.FindEnumTypeByName(f"labkeeper.v1.{enum}").values_by_number
    prefix = values[0].name.removesuffix("UNSPECIFIED")
    return str(values[number if number in values else 0].name.removeprefix(prefix).lower())


@cache
def quality(number: int) -> str:
    """Returns a quality's name, such as "good", "uncertain:stale" or "bad:timeout". An unknown
    quality counts as bad.
    """
    return (
        enum_name("Quality", number).replace("_", ":", 1).replace("unspecified", "bad:unspecified")
    )


def code_and_metadata(details: bytes) -> tuple[str, dict[str, str]]:
    """Extracts the error code and its metadata, such as the remedy, from gRPC status details. Both
    are empty if the status is not a Labkeeper error.
    """
    for detail in pb.StatusDetails.FromString(details).details:
        if detail.type_url.endswith("/google.rpc.ErrorInfo"):
            info = pb.StatusErrorInfo.FromString(detail.value)
            return info.reason, dict(info.metadata)
    return "", {}


def to_value(value: Any) -> Message:
    """Converts a bool, a number or a string to a `Value` message. Accepts numpy scalars too."""
    if has_masked(value):
        raise ValueError("a masked element has no value")

    value = unwrap(value)
    if isinstance(value, bool):
        return pb.Value(boolean=value)
    if isinstance(value, str):
        return pb.Value(text=value)

    if isinstance(value, numbers.Integral):
        integer = int(value)
        if not -(2**63) <= integer < 2**64:
            raise ValueError(f"{integer} does not fit into 64 bits")
        return pb.Value(integer=integer) if integer < 2**63 else pb.Value(unsigned=integer)
    if isinstance(value, numbers.Real):
        return pb.Value(number=float(value))
    raise TypeError(f"a value is a bool, an int, a float or a str, not {type(value).__name__}")


def from_value(value: Message) -> Value | None:
    kind = value.WhichOneof("kind")
    return getattr(value, kind) if kind else None
