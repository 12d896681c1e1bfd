"""Lists and members of an `Enum`, which the site stores as texts. Does no I/O.

A member is stored by its name, so that adding another one does not change what is stored.
"""

from __future__ import annotations

import json
import math
from collections.abc import Iterable, Sequence
from enum import Enum
from typing import Any, NoReturn

Parameter = bool | int | float | str | Enum | Sequence[Any]


def to_parameter(value: Any) -> Any:
    """Returns the text of a list or a member. Any other value stays as it is."""
    if isinstance(value, Enum) and not isinstance(value, int | str):
        return value.name
    if isinstance(value, list | tuple | range) or len(getattr(value, "shape", ())) == 1:
        return list_to_text(value)
    return value


def list_to_text(items: Iterable[Any]) -> str:
    plain = [item.item() if hasattr(item, "item") else item for item in items]
    for item in plain:
        if not isinstance(item, bool | int | float | str):
            raise TypeError(f"a list holds numbers or texts, not a {type(item).__name__}")
    return json.dumps(plain, separators=(",", ":"), ensure_ascii=False)


class KeptList(list[Any]):
    """The value of a kept tag. A change in place would not be stored, so it is refused."""

    def _refuse(self, *_: Any, **__: Any) -> NoReturn:
        raise TypeError(
            "a kept list cannot be changed in place; assign a new list to it, or change a copy "
            "from list(...)"
        )

    append = extend = insert = pop = remove = clear = sort = reverse = _refuse
    __setitem__ = __delitem__ = __imul__ = _refuse

    def __iadd__(self, other: Iterable[Any]) -> Any:  # type: ignore[misc]
        return [*self, *other]

    def __reduce__(self) -> tuple[Any, ...]:
        return list, (list(self),)


class ListFormat:
    """A list whose items have the kind of those of its default."""

    def __init__(self, default: Sequence[Any], limits: tuple[float, float] | None) -> None:
        kinds = {type(item) for item in json.loads(list_to_text(default))}
        self._is_float = float in kinds
        self._has_numbers = limits is not None or (bool(kinds) and kinds <= {int, float})
        self._has_texts = kinds == {str}
        self._limits = limits or (-math.inf, math.inf)
        self.hint = "A list, such as " + ('["a", "b"]' if self._has_texts else "[1, 2.5]")

    def to_text(self, value: Any) -> str:
        return value if isinstance(value, str) else list_to_text(value)

    def from_text(self, text: str) -> KeptList:
        """Raises `ValueError`. A user may leave out the brackets, and the quotes around texts."""
        inner = text.strip().removeprefix("[").removesuffix("]")
        try:
            items = json.loads(f"[{inner}]")
        except (ValueError, RecursionError):
            items = None

        if self._has_texts and '"' not in inner:
            items = [item.strip() for item in inner.split(",")] if inner.strip() else []
        if items is None:
            raise ValueError(f"it is not a list. {self.hint}")
        return KeptList(map(self._checked, items))

    def _checked(self, item: Any) -> Any:
        is_number = isinstance(item, int | float) and not isinstance(item, bool)
        is_scalar = isinstance(item, bool | int | float | str)
        if not is_scalar or (self._has_numbers and not is_number):
            raise ValueError(f"{item!r} is not a number")
        if self._has_texts and not isinstance(item, str):
            raise ValueError(f"{item!r} is not a text")

        low, high = self._limits
        if is_number and not (math.isfinite(item) and low <= item <= high):
            raise ValueError(f"{item!r} is not a finite number from {low:g} to {high:g}")
        return float(item) if is_number and self._is_float else item


class EnumFormat:
    def __init__(self, kind: type[Enum]) -> None:
        self._kind = kind
        self.hint = f"One of {', '.join(member.name for member in kind)}"

    def to_text(self, value: Any) -> str:
        if isinstance(value, self._kind):
            return value.name
        if not isinstance(value, str):
            raise TypeError(f"it is not a member of {self._kind.__name__}")
        return value

    def from_text(self, text: str) -> Enum:
        """Raises `ValueError`. It also accepts a member's value, and a name in another case."""
        members = self._kind.__members__
        found = [members[text]] if text in members else []
        found = found or [each for each in self._kind if each.value == text]
        found = found or [each for each in self._kind if each.name.lower() == text.lower()]
        if len(found) != 1:
            raise ValueError(f"it is not a member of {self._kind.__name__}. {self.hint}")
        return found[0]
