"""The addresses that `--link` accepts, their form in site.toml, and the packages that they need."""

from __future__ import annotations

import importlib.util
import re
import sys
from dataclasses import dataclass, field
from pathlib import Path

from .._execution._port import ConfigError

LINK_HELP = (
    "tcp://HOST:PORT, a VISA address such as GPIB0::24::INSTR, or a serial port such as "
    "/dev/ttyUSB0?baud=9600"
)

_HOST_PORT = r"[^\s/]+:(?:\d{1,4}|[1-5]\d{4}|6[0-4]\d{3}|65[0-4]\d\d|655[0-2]\d|6553[0-5])"
_PRINTABLE = r"[^\x00-\x1f\x7f-\x9f]"
_ADDRESSES = {
    "serial": rf"(?:/|COM|socket://|rfc2217://){_PRINTABLE}+",
    "visa": rf"{_PRINTABLE}+",
    "tcp": _HOST_PORT,
    "host": _HOST_PORT,
}
# The addresses whose kind needs no prefix.
_SHORT_FORMS = {
    "visa": r"[A-Za-z][^:]*::.+",
    "serial": r"/.+|COM\d+|(?:socket|rfc2217)://.+",
    "tcp": _HOST_PORT,
}
# Each option with its links, its values and their description. A node checks the same rules.
_OPTIONS = {
    "baud": (("serial", "visa"), r"[1-9]\d{0,8}", "a rate such as 9600"),
    "format": (
        ("serial", "visa"),
        r"[5-8][NEO][12]",
        "the data bits, the parity and the stop bits, such as 8N1 or 7E2",
    ),
    "flow": (("serial", "visa"), r"none|rtscts|xonxoff", "none, rtscts or xonxoff"),
    "backend": (("visa",), r"@py|@ivi", "@py for pyvisa-py, or @ivi for a vendor's library"),
    "gpib": (("serial", "tcp"), r"[12]?\d|30", "an address from 0 to 30"),
}
_MODULES = {"pyserial": "serial", "pyvisa": "pyvisa", "pyvisa-py": "pyvisa_py", "pyusb": "usb"}


@dataclass(frozen=True)
class Address:
    """A link. `target` is empty for the kinds `own` and `none`."""

    kind: str
    target: str = ""
    options: dict[str, str] = field(default_factory=dict)

    @property
    def query(self) -> str:
        return "&".join(f"{name}={value}" for name, value in self.options.items())

    def __str__(self) -> str:
        if not self.target:
            return self.kind
        return f"{self.kind}://{self.target}" + (f"?{self.query}" if self.options else "")


def parse(text: str) -> Address:
    if text in ("own", "none"):
        return Address(text)

    location, _, query = text.partition("?")
    kind, separator, target = location.partition("://")
    if not separator or kind not in _ADDRESSES:
        kind = next(
            (kind for kind, form in _SHORT_FORMS.items() if re.fullmatch(form, location, re.ASCII)),
            "",
        )
        target = location

    if kind in ("tcp", "host") and not re.fullmatch(_HOST_PORT, target, re.ASCII):
        raise ConfigError(
            f"{target!r} is not HOST:PORT; write the link like {kind}://10.1.0.7:5025"
        )
    if not kind or not re.fullmatch(_ADDRESSES[kind], target, re.ASCII):
        raise ConfigError(
            f"{text!r} is not a valid link; use {LINK_HELP}, or own if the class connects by itself"
        )
    return Address(kind, target, parse_options(kind, query))


def parse_options(kind: str, query: str) -> dict[str, str]:
    options: dict[str, str] = {}
    known = [name for name, (kinds, _, _) in _OPTIONS.items() if kind in kinds]
    for option in query.split("&") if query else ():
        name, _, value = option.partition("=")
        if name not in known or name in options:
            raise ConfigError(
                f"{option!r} is not an option of a {kind} link, or is repeated; its options are: "
                f"{', '.join(known) or 'none'}"
            )

        _, pattern, description = _OPTIONS[name]
        if not re.fullmatch(pattern, value, re.ASCII):
            raise ConfigError(f"the link's option {name} cannot be {value!r}; give {description}")
        options[name] = value
    return options


def normalize(text: str) -> str:
    """Returns the form for site.toml."""
    return str(parse(text))


def requirements(link: str) -> list[str]:
    """Returns the packages with which the runtime opens a link."""
    address = parse(link)
    if address.kind != "visa":
        return ["pyserial"] if address.kind == "serial" else []
    if address.options.get("backend") == "@ivi":
        return ["pyvisa"]

    for_interface = [
        package
        for start, package in (("ASRL", "pyserial"), ("USB", "pyusb"))
        if address.target.upper().startswith(start)
    ]
    return ["pyvisa", "pyvisa-py", *for_interface]


def check_installed(link: str) -> None:
    """Raises if this Python cannot open the link. PyVISA may find a vendor's library, so it needs
    no other package.
    """
    missing = [
        package for package in requirements(link) if not importlib.util.find_spec(_MODULES[package])
    ]
    if missing and missing[0] == requirements(link)[0]:
        raise ConfigError(
            f"{link} needs {missing[0]}; run `{Path(sys.executable).name} -m pip install "
            f"{' '.join(missing)}`"
        )
