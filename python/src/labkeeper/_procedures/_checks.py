"""Computes the checksum of a step's call, which a replay must repeat. Does no I/O.

Two versions of Python can differ in the last digit of a sum. Numbers are therefore rounded, and a
replay also tries the neighbour of a number that lies at the edge between two rounded values.
"""

from __future__ import annotations

import itertools
import json
import zlib
from collections.abc import Callable, Iterator
from typing import Any

# The significant digits that count. A float has 16.
_DIGITS = 12
# The largest relative difference that a replay accepts. It is 450 times the last digit.
_TOLERANCE = 1e-13
# The most combinations that are tried. They cover eight numbers at an edge.
_VARIANTS_MAX = 256


def check_of(call: Any, seed: int) -> int:
    return _checksum(_with_numbers(call, _rounded), seed)


def is_same_call(check: int, call: Any, seed: int) -> bool:
    """Whether a stored checksum belongs to this call."""
    return check in _possible_checks(call, seed)


def _possible_checks(call: Any, seed: int) -> Iterator[int]:
    yield check_of(call, seed)

    # Version 0.5 did not round.
    yield _checksum(call, seed)

    numbers: list[float] = []
    _with_numbers(call, numbers.append)
    choices = [
        {_rounded(number * (1 + sign * _TOLERANCE)) for sign in (-1, 1)} for number in numbers
    ]
    for variant in itertools.islice(itertools.product(*choices), _VARIANTS_MAX):
        texts = iter(variant)
        yield _checksum(_with_numbers(call, lambda _, texts=texts: next(texts)), seed)


def _rounded(number: float) -> str:
    return f"{number:.{_DIGITS}g}"


def _with_numbers(value: Any, convert: Callable[..., object]) -> Any:
    if isinstance(value, dict):
        return {key: _with_numbers(value[key], convert) for key in sorted(value)}
    if isinstance(value, list):
        return [_with_numbers(item, convert) for item in value]
    if isinstance(value, int | float) and not isinstance(value, bool):
        return convert(value)
    return value


def _checksum(call: Any, seed: int) -> int:
    return zlib.crc32(json.dumps(call, sort_keys=True).encode(), seed)
