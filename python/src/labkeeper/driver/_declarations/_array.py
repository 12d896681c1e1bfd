"""Array tags in a driver: their annotations, and the conversion of a getter's result to frames. It
works without NumPy.
"""

from __future__ import annotations

import array
import math
import sys
import typing
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from ..._formats._scalars import has_masked, reject_times
from ..._plans._arrays import DTYPES, to_numpy
from .._links._link import ARRAY_BYTES_MAX, DeviceError

# The data in one frame. It is half of the frame limit, so that heartbeats can be sent between two
# frames.
PART_BYTES = 512 << 10
DIMENSIONS_MAX = 4
_ELEMENTS = {name: element for element, name in DTYPES.items()} | {
    "bool": "u8",
    "bool_": "u8",
    "float16": "f32",
}
# The type codes of the `array` module. They have these sizes on every supported platform.
_CODES = dict(zip(DTYPES, "BbHhIiQqfd", strict=True))


def element_of(hint: object) -> str | None:
    """Returns the element type of an array annotation, "" if the annotation leaves it open, and
    None if it is not an array.
    """
    origin = typing.get_origin(hint) or hint
    arguments = typing.get_args(hint)
    if origin in (list, Sequence) and arguments:
        return {float: "f64", int: "i64"}.get(arguments[0]) or element_of(arguments[0]) or None
    if not str(getattr(origin, "__module__", "")).startswith("numpy") or getattr(
        origin, "__name__", ""
    ) not in ("ndarray", "NDArray"):
        return None
    scalar = (typing.get_args(arguments[-1]) or arguments)[-1] if arguments else None
    return _ELEMENTS.get(getattr(scalar, "__name__", ""), "")


def to_parts(name: str, value: Any, element: str, unit: str = "") -> Iterator[dict[str, Any]]:
    """Yields the `ArrayPart` messages of a getter's result.

    Raises `TypeError` if the result is not an array of this element type, and `DeviceError` if it
    is too large.
    """
    try:
        if hasattr(value, "m_as"):
            value = value.m_as(unit) if unit else value.magnitude

        element, shape, data = (
            _from_numpy(value, element)
            if hasattr(value, "dtype")
            else _from_lists(value, element or "f64")
        )
        if not 1 <= len(shape) <= DIMENSIONS_MAX:
            raise ValueError(f"it has {len(shape)} dimensions, but must have 1 to {DIMENSIONS_MAX}")
    except (TypeError, ValueError, OverflowError) as error:
        raise TypeError(
            f"{name} is declared as an array of {element or 'numbers'}, but its value does not "
            f"fit: {error}"
        ) from None

    if len(data) > ARRAY_BYTES_MAX:
        remedy = "return fewer points, or a smaller element type"
        raise DeviceError(
            f"the array has {len(data)} bytes, which is more than the limit of "
            f"{ARRAY_BYTES_MAX >> 20} MiB; {remedy}"
        )

    yield {"element": element, "shape": shape, "data": data[:PART_BYTES]}
    for start in range(PART_BYTES, len(data), PART_BYTES):
        yield {"data": data[start : start + PART_BYTES]}


def _from_numpy(value: Any, element: str) -> tuple[str, list[int], bytes]:
    numpy = sys.modules["numpy"]
    mask = value.mask if has_masked(value) else None
    value = numpy.asarray(value)
    if value.dtype.name not in _ELEMENTS:
        raise TypeError(
            f"its dtype is {value.dtype}; return real numbers, and complex ones as two columns"
        )

    element = element or _ELEMENTS[value.dtype.name]
    is_float = element.startswith("f")
    if mask is not None:
        if not is_float:
            raise ValueError("it has masked elements; use an array of floats, where they are NaN")
        value = numpy.where(mask, numpy.nan, value)

    with numpy.errstate(invalid="ignore", over="ignore"):
        converted = value.astype(numpy.dtype(DTYPES[element]).newbyteorder("<"), copy=False)

    if converted is not value:
        # A float may be rounded, but must not overflow.
        if is_float:
            is_same = numpy.array_equal(numpy.isinf(converted), numpy.isinf(value))
        else:
            is_same = numpy.array_equal(converted, value)
        if not is_same:
            raise ValueError(f"converting its {value.dtype} elements would change them")
    return element, list(converted.shape), converted.tobytes()


def _from_lists(value: Any, element: str) -> tuple[str, list[int], bytes]:
    shape: list[int] = []
    items = [value]
    while (
        items
        and hasattr(items[0], "__len__")
        and not isinstance(items[0], str | bytes)
        and len(shape) <= DIMENSIONS_MAX
    ):
        if isinstance(items[0], Mapping):
            raise TypeError("it is a mapping; return a list of its values")
        shape.append(len(items[0]))
        if any(len(row) != shape[-1] for row in items):
            raise ValueError("its rows have different lengths")
        items = [item for row in items for item in row]

    if not set(map(type, items)) <= {int, float}:
        for item in items:
            reject_times(item)
            if getattr(item, "imag", 0) != 0:
                raise TypeError("it has complex numbers; return them as two columns")

    numbers = array.array(_CODES[element], items)
    if element == "f32" and sum(map(math.isinf, numbers)) != sum(map(math.isinf, items)):
        raise ValueError("a number is too large for 32 bits")
    if sys.byteorder == "big":
        numbers.byteswap()
    return element, shape, numbers.tobytes()


def from_parts(parts: Sequence[Any], *, as_lists: bool) -> Any:
    """Joins `ArrayPart` messages into a NumPy array, or into nested lists."""
    element = parts[0].element
    shape = list(parts[0].shape)
    data = bytearray().join(part.data for part in parts)
    if not as_lists:
        return to_numpy(element, shape, data)
    view: Any = memoryview(data)
    return view.cast(_CODES[element], shape).tolist() if data else []


def describe(value: Any) -> str:
    """Returns the shape and the range of an array from `from_parts`."""
    if isinstance(value, list):
        _, shape, data = _from_lists(value, "f64")
        kind = "list"
        numbers = array.array("d", data)
        low = min(numbers, default=0)
        high = max(numbers, default=0)
    else:
        kind = value.dtype.name
        shape = list(value.shape)
        low = value.min() if value.size else 0
        high = value.max() if value.size else 0
    return f"{kind}[{'x'.join(map(str, shape))}] from {low:g} to {high:g}"
