"""Generates the source code of a driver from the description of an instrument class. It does no
I/O.
"""

from __future__ import annotations

import keyword
import math
import re
import textwrap

from ..._formats._foreign_name import name_from_text
from .._declarations._class import Driver, Value
from ._model import Library, Quantity
from ._waiting import Wait

WIDTH = 120
# The limit of site.toml for a name, less the room for a suffix.
NAME_CHARS_MAX = 56
# A longer list of accepted values is not worth a comment.
CHOICES_SHOWN_MAX = 20
# The time limit of a setter that waits. It is the longest that a tag allows.
SETTER_TIMEOUT = "1h"
# A method with one of these names would hide a member of `Driver`, or a name that the class body
# uses.
_RESERVED = {
    *dir(Driver),
    *keyword.kwlist,
    "instrument",
    "action",
    "tag",
    "bool",
    "int",
    "float",
    "str",
    "dict",
    "enumerate",
}
# The functions that convert the results of getters. A result of another type makes the tag bad.
_CONVERSIONS = {
    "_number": '''\
def _number(value: float | str) -> float:
    """SCPI instruments report an overflow or a missing value with these numbers. NaN makes the tag bad:no_value."""
    return float("nan") if abs(float(value)) in (9.9e37, 9.91e37) else float(value)''',  # noqa: E501
    "_integer": '''\
def _integer(value: float | str) -> int:
    """A class can pass a response such as +1.0E+01 on as a text or a float."""
    number = value if isinstance(value, int) else float(value)
    if abs(number - round(number)) > 1e-9 or abs(number) in (9.9e37, 9.91e37):
        raise ValueError(f"{value!r} is not an integer; declare the tag as float")
    return round(number)''',
    "_text": """\
def _text(value: object, *, may_be_number: bool = False) -> str:
    if not isinstance(value, (str, int, float) if may_be_number else str):
        raise TypeError(f"{value!r} is not a text; correct the tag's type")
    return str(value).strip()""",
}


def literal(value: object) -> str:
    """Returns the Python literal of a value, with double quotes where possible."""
    if isinstance(value, tuple):
        return f"({', '.join(map(literal, value))}{',' if len(value) == 1 else ''})"
    if isinstance(value, float) and not math.isfinite(value):
        return f'float("{value}")'
    text = repr(value)
    return f'"{text[1:-1]}"' if isinstance(value, str) and '"' not in value else text


def keywords(arguments: dict[str, Value]) -> str:
    return "".join(f", {name}={literal(value)}" for name, value in arguments.items())


def opening(
    library: Library, arguments: dict[str, Value], socket_options: dict[str, Value]
) -> list[str]:
    """Returns the lines of the driver's `open`. `CLASS` stands for the name of the class."""
    options = keywords(socket_options).removeprefix(", ")
    return [
        f"with self.link.visa_address({options}) as address:",
        f"    self.instrument = CLASS({library.LEADING_ARGUMENTS}{keywords(arguments)})",
    ]


def opening_with_adapter(arguments: dict[str, Value]) -> list[str]:
    """Like `opening`, for a class of PyMeasure that takes no address."""
    return [f"self.instrument = CLASS(self.link.pymeasure(){keywords(arguments)})"]


def _comment(text: str) -> list[str]:
    return textwrap.wrap(text, WIDTH - 8, initial_indent="# ", subsequent_indent="# ")


def _docstring(text: str) -> list[str]:
    text = (
        re.sub(r":\w+:`~?\.?([^`]*)`", r"\1", text)
        .replace("\\", "")
        .replace('"', "'")
        .replace("`", "")
    )
    text = textwrap.shorten(
        "".join(char if char.isprintable() else " " for char in text),
        WIDTH - 14,
        placeholder=" ...",
    )
    return [f'"""{text}"""'] if text else []


def _indented(lines: list[str]) -> list[str]:
    return [f"    {line}" if line else "" for line in lines]


def _tag_keys(quantity: Quantity, labels: str) -> list[str]:
    keys = (
        [f"unit={literal(quantity.unit)}"]
        if quantity.unit and quantity.kind in (int, float)
        else []
    )
    if quantity.has_labels:
        keys.append(f"labels=dict(enumerate({labels}))")
    if quantity.is_writable and quantity.limits:
        keys.append(f"limits={literal(quantity.limits)}")
    if (
        quantity.is_writable
        and quantity.kind is float
        and not quantity.choices
        and not quantity.effect
    ):
        # Most classes send six significant digits. A fraction of the range would verify a small
        # value that the instrument has ignored.
        keys.append("relative_tolerance=1e-05")
    if quantity.is_long:
        keys.append(f'stop="stop_{quantity.name}"')
    if quantity.effect:
        keys += ['access="w"', "poll=None"] if quantity.is_writable else ["poll=None"]
    elif quantity.has_setter and not quantity.is_writable:
        keys.append('poll="10s"')  # A setting rarely changes.
    return keys


def _tag_name(attribute: str) -> str:
    """An attribute in ASCII keeps its spelling, such as `R` or `V_dc`, because the library's users
    know it.
    """
    is_valid = re.fullmatch("[A-Za-z0-9_]+", attribute)
    name = attribute if is_valid else name_from_text(attribute)

    return name[-NAME_CHARS_MAX:].lstrip("_0123456789") or "value"


def _methods(quantity: Quantity, name: str, labels: str, library: Library) -> list[str]:
    assert quantity.kind
    kind = "int" if quantity.has_labels else quantity.kind.__name__
    keys = _tag_keys(quantity, labels)
    value = library.GET.format(path=quantity.path)

    # A class can pass a response on as text, and `bool` alone would turn "0" or "OFF" into true.
    conversions = {
        "int": f"_integer({value})",
        "bool": f"bool(float({value}))",
        "float": f"_number({value})",
        "str": f"_text({value}{', may_be_number=True' if quantity.may_be_number else ''})",
    }
    conversion = f"{labels}.index({value})" if quantity.has_labels else conversions[kind]
    warning = (
        _comment(f"Not polled, because {literal(quantity.effect)} can change the instrument.")
        if quantity.effect
        else []
    )
    getter = [*_docstring(quantity.description), *warning, f"return {conversion}"]
    lines = [
        "",
        f"@tag({', '.join(keys)})" if keys else "@tag",
        f"def {name}(self) -> {kind}:",
        *_indented(getter),
    ]
    if not quantity.is_writable:
        return lines

    setter = []
    if quantity.has_labels:
        setter += [
            f"if not 0 <= value < len({labels}):",
            '    raise DeviceError(f"{value} has no label")',
        ]
    elif 0 < len(quantity.choices) <= CHOICES_SHOWN_MAX:
        setter += _comment(f"The class accepts {', '.join(map(literal, quantity.choices))}.")
    if kind == "str":
        setter += [
            'if ";" in value or not value.isprintable():',
            '    raise DeviceError(f"{value!r} would start another command")',
        ]

    setter.append(
        library.SET.format(
            path=quantity.path, value=f"{labels}[value]" if quantity.has_labels else "value"
        )
    )
    decorator = (
        f'@{name}.write(timeout="{SETTER_TIMEOUT}")' if quantity.is_long else f"@{name}.write"
    )
    lines += ["", decorator, f"def write_{name}(self, value: {kind}) -> None:", *_indented(setter)]
    return (
        [*lines, "", "@action", f"def stop_{name}(self) -> None:", *_indented(_stop(quantity))]
        if quantity.is_long
        else lines
    )


def _stop(quantity: Quantity) -> list[str]:
    """Returns the body of a stop action. The runtime ends the setter before it."""
    docstring = f'"""Stops the move of {quantity.name}"""'
    if quantity.stop:
        return [docstring, f"self.instrument.{quantity.stop}()"]
    if quantity.wait == Wait.STEPS:
        return [docstring, "# The instrument keeps the setter's last step."]
    if quantity.wait == Wait.PAUSE:
        return [
            f'"""Ends the pause after a change of {quantity.name}"""',
            "# If the instrument moves during that pause, add the command that halts it.",
        ]

    return [
        docstring,
        "# Replace this with the command that halts the instrument.",
        (
            'raise DeviceError("the setter has ended, but the driver has no command that halts the '
            'instrument")'
        ),
    ]


def driver(
    class_name: str,
    library: Library,
    wrapped: str,
    opening: list[str],
    startup: list[str],
    quantities: list[Quantity],
    timeouts: dict[str, str | None],
) -> str:
    """Returns the module. `wrapped` is the full name of the instrument class, and `startup` has the
    commands of its constructor. `timeouts` has the values of class attributes.
    """
    module, _, imported = wrapped.rpartition(".")
    alias = "Instrument" if imported == class_name else imported
    warning = (
        _comment(
            f"The constructor sends {', '.join(map(literal, startup))}. This runs at every "
            "takeover."
        )
        if startup
        else []
    )
    body = [
        (
            "# The class raises these for a response that it cannot parse. The process then keeps "
            "running."
        ),
        "expected = (ValueError, LookupError, TypeError)",
        *(f"{name} = {literal(timeout)}" for name, timeout in timeouts.items() if timeout),
        "",
        "def open(self) -> None:",
        *_indented([*warning, *(line.replace("= CLASS(", f"= {alias}(", 1) for line in opening)]),
        *(["", "def close(self) -> None:", *_indented(library.CLOSE)] if library.CLOSE else []),
    ]

    constants = []
    taken = {name.lower() for name in _RESERVED}
    for quantity in quantities:
        name = _tag_name(quantity.name)
        forms = [
            "{}",
            "write_{}",
            *(["stop_{}", "{}_done", "{}_progress"] if quantity.is_long else []),
        ]
        while {form.format(name).lower() for form in forms} & taken:
            name += "_"
        taken |= {form.format(name).lower() for form in forms}

        quantity.name = name
        labels = f"{name.upper()}_LABELS"
        constants += [f"{labels} = {literal(quantity.choices)}"] if quantity.has_labels else []
        body += _methods(quantity, name, labels, library)

    raises = any("raise DeviceError" in line for line in body)
    functions = []
    for name, function in _CONVERSIONS.items():
        if any(f"return {name}(" in line for line in body):
            functions += ["", "", function]

    lines = [
        (
            f'"""A driver for {wrapped}. `labkeeper driver wrap` wrote the first version; edit it '
            'as you like."""'
        ),
        "",
        f"from {module} import {imported}" + (f" as {alias}" if alias != imported else ""),
        "",
        (
            f"from labkeeper.driver import {'DeviceError, ' if raises else ''}Driver, "
            f"{'action, ' if '@action' in body else ''}tag"
        ),
        *(["", *constants] if constants else []),
        *functions,
        "",
        "",
        f"class {class_name}(Driver):",
        *_indented(body),
    ]
    return "\n".join(lines) + "\n"
