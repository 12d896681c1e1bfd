"""Lets a reading take the place of its value in ordering comparisons, arithmetic and NumPy. NumPy
is imported only if it calls.
"""

from __future__ import annotations

import operator
import struct
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, cast

if TYPE_CHECKING:
    from ..types import Reading

_F32_MAX = 3.4028234e38
_ORDERS = ("lt", "le", "gt", "ge")
# The operators and NumPy functions whose operands must have the same unit.
_SAME_UNIT = {
    *_ORDERS,
    "add",
    "sub",
    "less",
    "less_equal",
    "greater",
    "greater_equal",
    "subtract",
    "minimum",
    "maximum",
}


def as_stored(reading: Reading, number: Any) -> Any:
    """Returns a number as the reading's device would hold it. A device that was set to 0.1 may hold
    the nearest 32-bit number.
    """
    if (
        reading.type == "f32"
        and isinstance(number, float)
        and abs(number) <= _F32_MAX
        and reading.value != number
    ):
        return struct.unpack("f", struct.pack("f", number))[0]
    return number


def _number(operand: Any) -> Any:
    """Returns the number or the array of a reading, and any other operand unchanged."""
    if not isinstance(operand, Arithmetic):
        return operand
    reading = cast("Reading", operand)
    value = reading.to_numpy() if reading.is_array else reading.checked()
    if isinstance(value, str):
        raise TypeError(f"{reading.tag} is a text, and not a number; use its .value")
    return value


def _numbers(operation: str, *operands: Any) -> list[Any]:
    numbers = [_number(operand) for operand in operands]
    with_unit = [
        cast("Reading", each)
        for each in operands
        if isinstance(each, Arithmetic) and cast("Reading", each).unit
    ]
    if operation in _SAME_UNIT and len({reading.unit for reading in with_unit}) > 1:
        units = ", but ".join(f"{reading.tag} is in {reading.unit}" for reading in with_unit)
        raise TypeError(f"{units}; convert one of them, or use float() to ignore the units")
    return numbers


def _order(name: str) -> Callable[[Any, Any], Any]:
    def compare(self: Reading, other: Any) -> Any:
        left, right = _numbers(name, self, other)
        return getattr(operator, name)(left, as_stored(self, right))

    return compare


def _binary(name: str) -> tuple[Callable[[Any, Any], Any], Callable[[Any, Any], Any]]:
    """Returns an operator's method, and its reflected method."""
    function = divmod if name == "divmod" else getattr(operator, name)
    return lambda self, other: function(*_numbers(name, self, other)), lambda self, other: function(
        *_numbers(name, other, self)
    )


class Arithmetic:
    """The base of `Reading`. Each result is a plain number or array, and a bad reading raises
    `BadQuality`.
    """

    __lt__ = _order("lt")
    __le__ = _order("le")
    __gt__ = _order("gt")
    __ge__ = _order("ge")
    __add__, __radd__ = _binary("add")
    __sub__, __rsub__ = _binary("sub")
    __mul__, __rmul__ = _binary("mul")
    __truediv__, __rtruediv__ = _binary("truediv")
    __floordiv__, __rfloordiv__ = _binary("floordiv")
    __mod__, __rmod__ = _binary("mod")
    __divmod__, __rdivmod__ = _binary("divmod")
    __pow__, __rpow__ = _binary("pow")

    def __neg__(self) -> Any:
        return -_number(self)

    def __pos__(self) -> Any:
        return +_number(self)

    def __abs__(self) -> Any:
        return abs(_number(self))

    def __round__(self, digits: int | None = None) -> Any:
        return round(_number(self), digits)

    def __array__(self, dtype: Any = None, copy: bool | None = None) -> Any:
        import numpy as np

        reading = cast("Reading", self)
        wants_objects = dtype is not None and np.dtype(dtype) == object
        if wants_objects or (
            dtype is None and isinstance(reading.value, str) and not reading.is_array
        ):
            # Containers such as a data frame keep the reading itself, with its quality.
            holder = np.empty((), object)
            holder[()] = self
            return holder
        return np.array(_number(self), dtype) if copy else np.asarray(_number(self), dtype)

    def __array_ufunc__(self, ufunc: Any, method: str, *inputs: Any, **options: Any) -> Any:
        if (
            ufunc.__name__ in ("equal", "not_equal")
            and method == "__call__"
            and not options
            and not cast("Reading", self).is_array
        ):
            import numpy as np

            # Equality also knows the labels and the precision of the tag.
            return ufunc(*(np.asarray(operand, object) for operand in inputs))
        return getattr(ufunc, method)(*_numbers(ufunc.__name__, *inputs), **options)
