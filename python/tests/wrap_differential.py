"""`make python-qcodes`: runs every instrument class of a library alone and wrapped, and compares.

Both run against `recorded_instrument`, on a socket, a serial line and GPIB. The constructor and the
getters and setters must send the same bytes with the same settings, and must wait equally long. A
tag must have the class's value, or be bad because the value has another type.

Run it in a process of its own, with `-k pymeasure` or `-k qcodes`. It replaces the clock.
"""

import collections
import contextlib
import functools
import importlib
import importlib.metadata
import inspect
import io
import logging
import math
import numbers
import pkgutil
import re
import runpy
import sys
import time
import warnings
from dataclasses import dataclass
from pathlib import Path
from unittest import mock

import pytest
from recorded_instrument import ADDRESSES, Endless, Recorder, RecordingVisa, link_to

from labkeeper._formats._time import seconds
from labkeeper.driver._declarations._class import long_setters, members, setters
from labkeeper.driver._execution._port import ConfigError
from labkeeper.driver._site_file import tags
from labkeeper.driver._wrap import PACKAGES, wrap
from labkeeper.driver._wrap._responses import Responses, for_constructor

MANUAL = Path(__file__).parents[2] / "docs/reference/behaviour/wrapped-classes.md"
TITLES = {"pymeasure": "PyMeasure", "qcodes": "QCoDeS"}
# Each refusal must end with one of these remedies. They are in the order of the manual's columns.
REMEDIES = ("pass --link", "--arg NAME=VALUE", "`labkeeper driver new`")
# The responses to the getters on each interface: an integer, a fraction, a text and an echo.
RESPONSES = {"socket": ["1"], "serial": ["0"], "gpib": ["2.5", "ON", "{letter}+2.5"]}
# A getter or setter with more events waits for something that the model never does.
CALL_EVENTS_MAX = 40


class Clock:
    """Virtual time. Each reading advances it a little, which ends loops that never sleep."""

    def __init__(self):
        self.now_us, self.recorder = 0, None

    def read(self):
        self.now_us += 100
        return self.now_us / 1e6

    def sleep(self, seconds):
        self.now_us += round(seconds * 1e6)
        if self.recorder:
            self.recorder.note("sleep", round(seconds, 5))


@pytest.fixture
def clock(monkeypatch):
    """It is installed before the library is imported, which may keep references to `sleep`."""
    clock = Clock()
    for name in ("time", "monotonic", "perf_counter"):
        monkeypatch.setattr(time, name, clock.read)
    monkeypatch.setattr(time, "sleep", clock.sleep)
    return clock


@pytest.fixture
def contacts():
    """Refuses and lists every attempt to reach a host or a port."""
    attempts, is_active = [], True

    def refuse(event, arguments):
        is_network = event in ("socket.connect", "socket.getaddrinfo", "socket.sendto")
        is_port = event == "open" and str(arguments[0]).startswith(("/dev/tty", "/dev/usb"))
        if is_active and (is_network or is_port):
            attempts.append((event, arguments))
            raise PermissionError(f"the test must not use {event}")

    sys.addaudithook(refuse)
    yield attempts
    is_active = False


def exported_classes(library):
    """Returns the instrument classes of the makers' packages, by their names for `wrap`."""
    base = "pymeasure.instruments" if library == "pymeasure" else "qcodes.instrument"
    instrument = importlib.import_module(base).Instrument
    package = importlib.import_module(PACKAGES[library])

    names = {}
    for maker in pkgutil.iter_modules(package.__path__):
        if not maker.ispkg:
            continue
        try:
            module = importlib.import_module(f"{package.__name__}.{maker.name}")
        except ImportError:
            continue  # It needs a vendor's package, so its classes are not installed.
        for name, value in vars(module).items():
            if inspect.isclass(value) and issubclass(value, instrument) and value is not instrument:
                names.setdefault(value, f"{maker.name}.{name}")
    return {name: cls for cls, name in names.items()}


@dataclass
class Outcome:
    events: list
    value: object = None
    error: BaseException | None = None

    @property
    def slept_s(self):
        return sum(event[1] for event in self.events if event[0] == "sleep")


class Side:
    """One of the two instances of a class, with its own instrument and its own time."""

    def __init__(self, clock, recorder):
        self._clock, self.recorder = clock, recorder
        self._now_us = 10**9

    def call(self, function, response=None):
        recorder = self.recorder
        recorder.events = []
        recorder.output.clear()
        if response:
            recorder.responses, recorder.events_max = Responses(response, ""), CALL_EVENTS_MAX

        outer_us = self._clock.now_us
        self._clock.now_us, self._clock.recorder = self._now_us, recorder
        try:
            return Outcome(recorder.events, value=function())
        except (Exception, Endless) as error:
            return Outcome(recorder.events, error=error)
        finally:
            self._now_us, self._clock.now_us = self._clock.now_us, outer_us
            self._clock.recorder = None


def create_alone(library, cls, interface, options, clock):
    """Returns the side and the constructor's outcome, or None if no responses satisfy it."""

    def create(recorder):
        visa = RecordingVisa.of(recorder)
        recorder.terminator = visa.read_termination
        name = ["alone"] if library == "qcodes" else []
        with mock.patch("pyvisa.highlevel.open_visa_library", lambda _: visa):
            return cls(*name, ADDRESSES[interface], **options)

    for responses in for_constructor(cls):
        side = Side(clock, Recorder(interface, responses))
        outcome = side.call(functools.partial(create, side.recorder))
        if not outcome.error:
            return side, outcome
        if not side.recorder.given:
            break
    return None


class Comparison:
    """Compares one class with its generated driver. `differences` has the findings."""

    def __init__(self, library, cls, file, report, clock):
        self._library, self._cls, self._report, self._clock = library, cls, report, clock
        self._source = file.read_text()
        self._module = runpy.run_path(str(file))
        self._driver_class = self._module["Wrapped"]
        self._keys = tags(self._driver_class)
        self._timeout_s = seconds(self._driver_class.device_timeout)
        self._paths = paths_of_tags(self._source)
        self.differences = []
        self.calls = 0

    def run(self, interface):
        """Returns whether the class can be constructed alone on this interface."""
        # Behind a serial server, a user of the class passes its serial terminators.
        opening = re.search(r"visa_address\((.*)\)", self._source)
        options = eval(f"dict({opening[1]})") if opening and interface == "socket" else {}
        found = create_alone(self._library, self._cls, interface, options, self._clock)
        if not found:
            return False

        self._alone, created = found
        responses = self._alone.recorder.responses
        self._instrument = created.value
        recorder = Recorder(interface, responses, replayed=self._alone.recorder)
        self._wrapped = Side(self._clock, recorder)
        self._driver = self._driver_class()
        self._driver.link = link_to(recorder)
        try:
            opened = self._wrapped.call(self._driver.open)
            if self._agree(f"{interface} constructor", created, opened):
                self._compare_tags(interface)
        finally:
            if hasattr(self._driver, "instrument"):
                self._wrapped.call(self._driver.close)
            if self._library == "qcodes":
                self._alone.call(self._instrument.close)
        return True

    def _compare_tags(self, interface):
        writable = setters(self._driver_class)
        for tag, path in self._paths.items():
            for response in RESPONSES[interface]:
                if not self._compare_getter(f"{interface} {tag} with {response}", tag, response):
                    return
            # The value is within the limits, so most setters reach the instrument.
            if tag in writable and not self._compare_setter(f"{interface} {tag}=", tag, path):
                return

    def _call_both(self, alone, wrapped, response):
        self.calls += 1
        self._driver.link.close()
        return self._alone.call(alone, response), self._wrapped.call(wrapped, response)

    def _compare_getter(self, place, tag, response):
        """Returns whether both instances are still in the same state."""
        code = f"instrument.{self._paths[tag]}" + (".get()" if self._library == "qcodes" else "")
        member = members(self._driver_class)[tag]
        alone, wrapped = self._call_both(
            lambda: eval(code, {"instrument": self._instrument}),
            lambda: member.plain(getattr(self._driver, tag)()),
            response,
        )
        if not self._agree(place, alone, wrapped, converts=True):
            return False
        if alone.error:
            return True

        if problem := self._wrong_value(tag, alone.value, wrapped):
            self.differences.append(f"{place}: {problem}")
        if alone.slept_s >= self._timeout_s:
            self.differences.append(f"{place}: no time for its sleep of {alone.slept_s} s")
        return True

    def _wrong_value(self, tag, value, wrapped):
        kind, labels = members(self._driver_class)[tag].kind, self._keys[tag].get("labels")
        is_number = isinstance(value, numbers.Real)
        allows_numbers = re.search(
            rf"\.{re.escape(self._paths[tag])}(\.get\(\))?, may_be_number", self._source
        )

        if wrapped.error:
            fits = {
                float: is_number,
                int: is_number and float(value).is_integer() and not labels,
                bool: isinstance(value, bool),
                str: isinstance(value, str),
            }[kind]
            if fits:
                return f"the class returns {value!r}, and the tag is bad: {wrapped.error!r}"
            if kind is str and is_number and "is a guess" not in self._report:
                return f"the class returns {value!r}, and the tag is a text without a warning"
            return None

        if labels:
            is_same = labels[str(wrapped.value)] == value
        elif kind is str:
            is_text = isinstance(value, str) or (is_number and allows_numbers)
            is_same = is_text and wrapped.value == str(value).strip()
        elif kind is bool:
            is_same = wrapped.value == bool(float(value))
        elif math.isnan(wrapped.value):
            is_same = not abs(float(value)) < 9.9e37
        else:
            is_same = wrapped.value == pytest.approx(float(value), rel=0, abs=1e-9)
        return None if is_same else f"the class returns {value!r}, the tag {wrapped.value!r}"

    def _compare_setter(self, place, tag, path):
        keys, kind = self._keys[tag], members(self._driver_class)[tag].kind
        value = class_value = kind(keys.get("limits", {}).get("max", 1))
        if "labels" in keys:
            value = len(keys["labels"]) - 1
            class_value = keys["labels"][str(value)]

        code = f"instrument.{path}" + (".set(value)" if self._library == "qcodes" else " = value")
        setter = inspect.unwrap(getattr(self._driver_class, setters(self._driver_class)[tag]))
        alone, wrapped = self._call_both(
            lambda: exec(code, {"instrument": self._instrument, "value": class_value}),
            lambda: setter(self._driver, value),
            "1",
        )

        has_time = tag in long_setters(self._driver_class) or f"of {tag} waits" in self._report
        if not alone.error and alone.slept_s >= self._timeout_s and not has_time:
            self.differences.append(f"{place}: it sleeps for {alone.slept_s} s, but is not long")
        return self._agree(place, alone, wrapped)

    def _agree(self, place, alone, wrapped, *, converts=False):
        """With `converts`, the driver may also refuse the class's result."""
        if alone.events != wrapped.events:
            pairs = zip([*alone.events, None], [*wrapped.events, None], strict=False)
            first, second = next(pair for pair in pairs if pair[0] != pair[1])
            self.differences.append(f"{place}: alone {first}, wrapped {second} {wrapped.error!r}")
            return False
        if type(alone.error) is not type(wrapped.error) and (alone.error or not converts):
            self.differences.append(f"{place}: alone {alone.error!r}, wrapped {wrapped.error!r}")
            return False
        return True


def paths_of_tags(source):
    """Returns the member of the instrument that each getter of a generated driver reads."""
    getters = r"def (\w+)\(self\) -> (?:bool|int|float|str):\n(?: {8}.*\n)*? {8}return .*?"
    path = r"self\.instrument\.([\w.\[\]]+?)(?:\.get\(\))?[,)]"
    return dict(re.findall(getters + path, source))


def one_name_of_each_kind(source):
    """Returns names for `--tags`. Channels that differ only in their number share their code."""
    paths = {re.sub(r"\d+(?=.*\.)", "", path): path for path in paths_of_tags(source).values()}
    return [re.sub(r"[.\[]", "_", path).replace("]", "") for path in paths.values()]


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("library", PACKAGES)
def test_every_class_behaves_wrapped_as_it_does_alone(library, tmp_path, clock, contacts):
    counts, differences, calls = collections.Counter(), [], 0
    classes = exported_classes(library)

    for name, cls in classes.items():
        source, folder = f"{library}:{name}", tmp_path / name
        try:
            wrap(source, folder / "everything", "Wrapped", [], [], {}, "")
        except ConfigError as refusal:
            (remedy,) = [remedy for remedy in REMEDIES if remedy in str(refusal)]
            counts[remedy] += 1
            print(f"{name}: {refusal}")
            if "cannot be created" in str(refusal):
                with quiet():
                    if any(create_alone(library, cls, kind, {}, clock) for kind in ADDRESSES):
                        differences.append(f"{name}: it can be created alone, but {refusal}")
            continue

        everything = folder / "everything/everything.py"
        assert tags(runpy.run_path(str(everything))["Wrapped"]), name
        names = one_name_of_each_kind(everything.read_text())
        report = "\n".join(wrap(source, folder / "writable", "Wrapped", names, [], {}, ""))

        comparison = Comparison(library, cls, folder / "writable/writable.py", report, clock)
        with quiet():
            interfaces = [interface for interface in ADDRESSES if comparison.run(interface)]
        # The manual names the few classes that a bug stops alone, and that `wrap` accepts.
        if not interfaces and f"`{cls.__name__}`" not in MANUAL.read_text():
            comparison.differences.append("it is wrapped, but cannot be constructed alone")
        differences += [f"{name}: {difference}" for difference in comparison.differences]
        counts["wrapped"] += 1
        calls += comparison.calls

    print(f"compared {calls} calls of getters and setters")
    assert not contacts
    assert not differences, "\n".join(differences)

    version = importlib.metadata.version(library).rpartition(".")[0]
    numbers = [len(classes), counts["wrapped"], *(counts[remedy] for remedy in REMEDIES)]
    start = f"| {TITLES[library]} {version} |"
    row = f"{start} {' | '.join(map(str, numbers))} |"
    assert [line for line in MANUAL.read_text().splitlines() if line.startswith(start)] == [row]


@contextlib.contextmanager
def quiet():
    logging.disable()
    try:
        with warnings.catch_warnings(action="ignore"), contextlib.redirect_stdout(io.StringIO()):
            yield
    finally:
        logging.disable(logging.NOTSET)
