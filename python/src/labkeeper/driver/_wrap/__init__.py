"""`driver wrap`: writes an ordinary driver for an instrument class of PyMeasure or QCoDeS.

`_pymeasure` and `_qcodes` describe an instance of the class, which is connected to a stand-in.
`_source` turns the description into code.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import importlib
import importlib.metadata
import inspect
import io
import json
import logging
import math
import pkgutil
import sys
import time
import warnings
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from .._authoring._effects import first_effect
from .._authoring._new import names, write_project
from .._declarations._class import TIMEOUT_S_MAX, Value
from .._declarations._keys import suggestion
from .._execution._port import ConfigError
from .._links._address import requirements as link_requirements
from .._links._errors import IgnoredSetting
from .._links._link import GPIB_NAME, SERIAL_NAME, SOCKET_NAME
from ..bench import OPEN_S
from . import _notes, _responses, _source
from ._model import Library, Quantity, Unsupported
from ._stand_in import VISA_TIMEOUT_S, StandIn, TooSlow
from ._waiting import LONG_SLEEP_S, Wait

# The package of each library that contains its instrument classes.
PACKAGES = {"pymeasure": "pymeasure.instruments", "qcodes": "qcodes.instrument_drivers"}
# The interfaces that are tried without a link. A few classes insist on one of them.
INTERFACES = (SOCKET_NAME, SERIAL_NAME, GPIB_NAME.format(address=1))
# A method also needs time to send its messages. This is enough for 900 bytes at 9,600 baud.
_TRANSFER_S = 1


def wrap(
    source: str,
    folder: Path,
    class_name: str | None,
    writable: list[str],
    read_only: list[str],
    arguments: dict[str, Value],
    link: str,
    *,
    is_gate: bool = False,
) -> list[str]:
    """Creates the driver's directory, and returns a report for the user. Without any names, all
    quantities become read-only tags.
    """
    module, class_name = names(folder, class_name)
    name = source.rpartition(":")[2].rpartition(".")[2]
    with _quiet() as ignored_settings:
        library, path, cls = _find_class(source)
        instrument, stand_in = _construct(library, cls, arguments, link, is_gate)
        startup = stand_in.commands()
        constructor_notes = _notes.about_constructor(name, stand_in, startup, has_link=bool(link))
        open_timeout = _open_timeout(stand_in.slept_s)
        response_s = VISA_TIMEOUT_S if stand_in.is_adapter else stand_in.resource.timeout / 1000

        with stand_in.measuring_sleeps():
            try:
                quantities, notes = _select(library, instrument, stand_in, writable, read_only)
                _time_setters(quantities, stand_in)
            finally:
                stand_in.restart_clock()
                with contextlib.suppress(Exception, TooSlow):
                    library.close(instrument)

    if module in (library.NAME, path.partition(".")[0], "pyvisa"):
        raise ConfigError(
            f"{module!r} would hide the package of that name; choose another directory"
        )

    if stand_in.is_adapter:
        opening = _source.opening_with_adapter(arguments)
    else:
        opening = _source.opening(library, arguments, stand_in.socket_options)

    timeout_s = _device_timeout_s(quantities, response_s)
    timeouts = {"open_timeout": open_timeout, "device_timeout": f"{timeout_s}s"}
    code = _source.driver(
        class_name, library, f"{path}.{name}", opening, startup, quantities, timeouts
    )
    requirements = dict.fromkeys(
        _requirement(package) for package in (library.NAME, path.partition(".")[0])
    )
    dependencies = [*filter(None, requirements), *(link_requirements(link) if link else ())]
    write_project(folder, dependencies, {f"{module}.py": code})

    notes += [
        _notes.about_wait(quantity)
        for quantity in quantities
        if quantity.is_long or (quantity.is_writable and quantity.wait > Wait.PAUSE)
    ]
    notes += constructor_notes
    notes += [f"warning: {message}" for message in dict.fromkeys(ignored_settings)]
    notes += _notes.about_timeout(timeout_s)
    notes += _notes.about_types(quantities)
    if not link and library.DEPENDS_ON_RESPONSES:
        notes.append(
            "the limits and choices are those of a simulated instrument; pass --link to get those "
            "of your model and its options"
        )
    if any(quantity.is_writable and quantity.kind is float for quantity in quantities):
        notes.append("set the tolerance of each writable number to the instrument's resolution")

    settable = ", ".join(quantity.name for quantity in quantities if quantity.is_writable)
    return [
        *notes,
        (
            f"{folder / module}.py has {len(quantities)} tags; writable: "
            f"{settable or 'none (name them with --tags)'}"
        ),
    ]


@contextlib.contextmanager
def _quiet() -> Iterator[list[str]]:
    """Hides the output of instrument classes, which report the stand-in's responses as if they came
    from an instrument. It collects only the warnings about settings without an effect.
    """
    ignored_settings: list[str] = []

    def collect(message: Warning | str, category: type[Warning], *_: object) -> None:
        if category is IgnoredSetting:
            ignored_settings.append(str(message))

    logging.disable()
    try:
        with warnings.catch_warnings(action="ignore"), contextlib.redirect_stdout(io.StringIO()):
            warnings.simplefilter("always", IgnoredSetting)
            warnings.showwarning = collect  # type: ignore[assignment]
            yield ignored_settings
    finally:
        logging.disable(logging.NOTSET)


def _open_timeout(slept_s: float) -> str | None:
    """Returns a time limit for a constructor that sleeps for much of the usual one."""
    return f"{math.ceil(slept_s + OPEN_S)}s" if slept_s >= OPEN_S / 2 else None


def _find_class(source: str) -> tuple[Library, str, type]:
    """Returns the library's description, the path of the module, and the class."""
    prefix, _, dotted = source.partition(":")
    path, _, name = dotted.rpartition(".")
    if prefix not in PACKAGES or not all(part.isidentifier() for part in (*path.split("."), name)):
        raise ConfigError(
            f"{source!r} is not LIBRARY:MODULE.CLASS; write it like "
            "pymeasure:keithley.Keithley2400 or qcodes:Keithley.Keithley2400"
        )

    try:
        library: Library = importlib.import_module(f"{__name__}._{prefix}")
        makers = [
            module.name
            for module in pkgutil.iter_modules(importlib.import_module(PACKAGES[prefix]).__path__)
        ]
    except ImportError as error:
        raise ConfigError(
            f"{error}; run `{Path(sys.executable).name} -m pip install {prefix}`"
        ) from None

    maker = path.partition(".")[0]
    path = f"{PACKAGES[prefix]}.{path}" if maker in makers else path
    try:
        module = importlib.import_module(path)
    except Exception as error:
        if isinstance(error, ModuleNotFoundError) and error.name == maker:
            raise ConfigError(
                f"{prefix} has no module {maker}; {suggestion(maker, makers)}"
            ) from None
        raise ConfigError(
            f"{path} cannot be imported: {error}; check the name, and install the packages that it "
            "needs"
        ) from None

    classes = {
        key: value
        for key, value in vars(module).items()
        if inspect.isclass(value) and issubclass(value, library.BASE)
    }
    if name in classes:
        return library, path, classes[name]
    if hasattr(module, name) or not classes:
        raise ConfigError(
            f"{path} has no {library.BASE.__name__} named {name}, so it cannot use a link; write a "
            "driver with `labkeeper driver new`"
        )
    raise ConfigError(f"{path} has no class {name}; {suggestion(name, classes)}")


def _construct(
    library: Library, cls: type, arguments: dict[str, Value], link: str, is_gate: bool
) -> tuple[Any, StandIn]:
    """Creates an instance. Without a link, it tries the responses that a constructor is likely to
    accept.
    """
    try:
        inspect.signature(cls.__init__).bind(None, *library.POSITIONAL, **arguments)  # type: ignore[misc]
    except TypeError as error:
        raise ConfigError(
            f"{cls.__name__}: {error}; pass each further argument of its constructor as --arg "
            "NAME=VALUE"
        ) from None

    # The first error before any response, and the first after one.
    errors: dict[bool, BaseException] = {}
    for stand_in in _stand_ins(cls, link, is_gate):
        try:
            with stand_in.measuring_sleeps():
                return library.construct(cls, stand_in, arguments), stand_in
        except (Exception, TooSlow) as error:
            errors.setdefault(stand_in.has_responded, error)
            if isinstance(error, TooSlow):
                break
        finally:
            stand_in.disconnect()

    failure = errors[stand_in.has_responded]
    reason = (
        f"{cls.__name__} cannot be created: {type(failure).__name__}: "
        f"{' '.join(str(failure).split())[:300]}"
    )
    if link:
        raise ConfigError(f"{reason}; check that the instrument is at {link}")
    if stand_in.has_responded:
        raise ConfigError(
            f"{reason}; it needs the real instrument's responses, so pass --link tcp://HOST:PORT, "
            "a VISA address or a serial port"
        )
    raise ConfigError(
        f"{reason}; it does not work over a link, so write a driver with `labkeeper driver new`"
    )


def _stand_ins(cls: type, link: str, is_gate: bool) -> Iterator[StandIn]:
    """Yields a stand-in for each attempt to create an instance, after the previous has failed."""
    if link:
        yield StandIn.connected(link, is_gate=is_gate)
        return

    deadline = time.monotonic() + OPEN_S
    for address in INTERFACES:
        for responses in _responses.for_constructor(cls):
            stand_in = StandIn(address, responses)
            yield stand_in
            if not stand_in.has_responded or time.monotonic() > deadline:
                break

        # A class that has read a response has accepted the interface.
        if stand_in.has_responded:
            return


def _select(
    library: Library, instrument: Any, stand_in: StandIn, writable: list[str], read_only: list[str]
) -> tuple[list[Quantity], list[str]]:
    """Returns the quantities that become tags, and notes about the others."""
    found = {
        path.replace(".", "_").replace("[", "_").replace("]", ""): (path, member)
        for path, member in library.members(instrument)
    }
    named = list(dict.fromkeys([*writable, *read_only]))
    quantities = []
    notes = []
    for name in named or [
        name for name, (path, _) in found.items() if path.rpartition(".")[2] not in library.GENERIC
    ]:
        if name not in found:
            raise ConfigError(
                f"{type(instrument).__name__} has no {name}; {suggestion(name, found)}"
            )

        stand_in.take_messages()
        stand_in.restart_clock()
        try:
            quantity = _describe(library, name, *found[name], stand_in)
        except Unsupported as reason:
            if named:
                raise ConfigError(
                    f"{name} cannot be a tag: {reason}; leave it out, and add a method for it to "
                    "the driver"
                ) from None
            notes.append(f"left out {name}: {reason}")
            continue

        quantity.is_writable = quantity.has_setter and name in writable and name not in read_only
        quantities.append(quantity)
        unanswered = stand_in.commands()
        quantity.effect = first_effect(
            stand_in.take_messages(), unanswered, is_setting=quantity.has_setter
        )
        if quantity.effect:
            sent = (
                "MEASure"
                if quantity.effect.lstrip(":").upper().startswith("MEAS")
                else repr(quantity.effect)
            )
            result = (
                f"it is write-only, and {name}_measured is" if quantity.is_writable else "it is"
            )
            notes.append(
                f"polling {name} sends {sent}, which can change the instrument, so {result} read "
                "only on request (poll=None)"
            )
            if quantity.is_writable:
                quantities.append(
                    dataclasses.replace(quantity, name=f"{name}_measured", is_writable=False)
                )

    if not quantities:
        raise ConfigError(
            f"{type(instrument).__name__} has no readable number, flag or text; write a driver "
            "with `labkeeper driver new`"
        )

    if not named:
        notes.append(
            "a query that the instrument does not know delays the other tags; delete the unneeded "
            "tags"
        )
    return quantities, notes


def _describe(library: Library, name: str, path: str, member: Any, stand_in: StandIn) -> Quantity:
    try:
        quantity = library.describe(name, path, member, stand_in)
    except Unsupported:
        raise
    except Exception as error:
        # A class can define its members in any way. One of them must not prevent the others.
        raise Unsupported(f"it cannot be inspected ({type(error).__name__}: {error})") from error
    quantity.allowed_s = stand_in.allowed_s
    return quantity


def _time_setters(quantities: list[Quantity], stand_in: StandIn) -> None:
    """Finds the pauses whose length is not in a setter's source code, and the time that each
    ordinary setter needs. The setters change the instance, so this follows all descriptions.
    """
    for quantity in quantities:
        if not quantity.write or not quantity.is_writable or quantity.is_long:
            continue

        slept_s = stand_in.sleep_of(functools.partial(quantity.write, quantity.example()))
        if slept_s >= LONG_SLEEP_S:
            quantity.wait = max(quantity.wait, Wait.PAUSE)
        if not quantity.is_long:
            quantity.allowed_s = max(quantity.allowed_s, stand_in.allowed_s)


def _device_timeout_s(quantities: list[Quantity], response_s: float) -> int:
    """Returns a timeout that ends no method before the class would. `response_s` is how long the
    class waits for one response.
    """
    longest_s = max(response_s, *(quantity.allowed_s for quantity in quantities))
    return math.ceil(min(longest_s + _TRANSFER_S, TIMEOUT_S_MAX))


def _requirement(package: str) -> str | None:
    """Returns a requirement for the installed version of a package, because the generated code
    describes that version.
    """
    for name in (
        [package]
        if package in PACKAGES
        else importlib.metadata.packages_distributions().get(package, ())
    ):
        distribution = importlib.metadata.distribution(name)
        origin = json.loads(distribution.read_text("direct_url.json") or "{}")
        if origin.get("vcs_info", {}).get("vcs") == "git":
            subdirectory = (
                f"#subdirectory={origin['subdirectory']}" if "subdirectory" in origin else ""
            )
            return f"{name} @ git+{origin['url']}@{origin['vcs_info']['commit_id']}{subdirectory}"
        return f"{name}=={distribution.version}"
    return None
