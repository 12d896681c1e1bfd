"""A class of PyMeasure has the same link settings, timing and types in a driver as it has alone.

`wrap_differential.py` compares all classes against a model. These tests use the real links.
"""

import contextlib
import runpy
import termios
import time
import types

import pytest
import pyvisa
from adapters import GpibAdapter, Line, Vxi11Server, serial_port
from pymeasure.instruments import Instrument
from rigging import HEAD, serving, tool

from labkeeper.driver import Link, Twin
from labkeeper.driver._authoring._new import write_project
from labkeeper.driver._execution._blocking import steps_of
from labkeeper.driver._links._address import parse
from labkeeper.driver._links._link import WriteRefused
from labkeeper.driver._links._transports import TRANSPORTS, SocketTransport
from labkeeper.driver._site_file import tags
from labkeeper.driver._wrap import wrap
from labkeeper.driver.bench import Bench

OUR_CLASSES = """
from time import sleep
from pymeasure.instruments import Instrument

class Bridge(Instrument):
    SETTLING_S = 3
    def __init__(self, adapter, **options):
        super().__init__(adapter, "bridge", includeSCPI=False, **options)
        sleep(20)
    def _parse(self, query):
        return float(self.ask(query).split("=")[1])
    def _set(self, value):
        self.write(f"GAIN {value}")
        sleep(self.SETTLING_S)
    def _average(self):
        sleep(2.5)
        return float(self.ask("AVG?"))
    gain = property(lambda self: float(self.ask("GAIN?")), _set)
    average = property(_average)
    balance = property(lambda self: self._parse("BAL?"))
    temperature = property(lambda self: self._parse("T?"))
    turns = Instrument.measurement("N?", "Get the number of turns (int).")

class Gauge(Instrument):
    def __init__(self, adapter):
        serial = {"write_termination": "\\r", "read_termination": "\\r", "baud_rate": 300}
        super().__init__(adapter, "gauge", includeSCPI=False, asrl=serial)
    volts = Instrument.measurement("V?", "The voltage")

class Asking(Instrument):
    def __init__(self, adapter):
        super().__init__(adapter, "asking", includeSCPI=False)
        self.adapter.connection.clear()
        assert self.values("V?") == [12]
    volts = Instrument.measurement("V?", "The voltage")

class Slow(Instrument):
    def __init__(self, adapter):
        super().__init__(adapter, "slow", includeSCPI=False, timeout=4000)
    def _set(self, value):
        self.write(f"GAIN {value}")
        self.ask("*OPC?")
        self.ask("ERR?")
    def _integrate(self):
        self.adapter.connection.timeout = 60_000
        try:
            return float(self.ask("INT?"))
        finally:
            self.adapter.connection.timeout = 4000
    volts = Instrument.measurement("V?", "The voltage")
    gain = property(lambda self: float(self.ask("GAIN?")), _set)
    charge = property(_integrate)

class Old(Instrument):
    def __init__(self, adapter):
        adapter.flush_read_buffer()
        super().__init__(adapter, "old", includeSCPI=False)
    volts = Instrument.measurement("V?", "The voltage")
"""

# The output of version 0.4.0.
RELEASED_DRIVER = """
from pymeasure.instruments.lakeshore import LakeShore331

from labkeeper.driver import Driver, tag


def _number(value: float | str) -> float:
    return float("nan") if abs(float(value)) in (9.9e37, 9.91e37) else float(value)


class Old(Driver):
    expected = (ValueError, LookupError, TypeError)

    def open(self) -> None:
        self.link.receive_end = "\\r\\n"
        self.instrument = LakeShore331(self.link.pymeasure())

    def close(self) -> None:
        self.instrument.adapter.close()
        super().close()

    @tag(unit="K")
    def input_A_kelvin(self) -> float:
        return _number(self.instrument.input_A.kelvin)
"""


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def our_classes(tmp_path, monkeypatch):
    (tmp_path / "our_classes.py").write_text(OUR_CLASSES)
    monkeypatch.syspath_prepend(tmp_path)


def answering(response, received, ends=b"\n"):
    class Answering(Twin):
        def answer(self, sent):
            received.append(sent)
            return response

    Answering.ends = ends
    return Answering


def connected(stack, link, timeout_ms=20_000):
    address = parse(link)
    transport = TRANSPORTS.get(address.kind, SocketTransport)(address, timeout_ms)
    transport.connect()
    stack.callback(transport.disconnect)
    return transport


def plain_instrument(link, **options):
    with link.visa_address() as address:
        return Instrument(address, "plain", includeSCPI=False, **options)


def wrapped(tmp_path, name, writable=(), read_only=(), **arguments):
    """Returns the report and the class of the driver in the directory `generated`."""
    folder = tmp_path / "generated"
    report = wrap(f"pymeasure:{name}", folder, None, [*writable], [*read_only], arguments, "")
    return "\n".join(report), runpy.run_path(str(folder / "generated.py"))["Generated"]


def test_wrapped_class_sends_pyvisas_default_terminator_and_its_number_is_a_number(tmp_path):
    _, driver = wrapped(tmp_path, "oxfordinstruments.ITC503", [], ["temperature_1"])
    assert tags(driver)["temperature_1"]["type"] == "f64"

    received = []
    with (
        serving(answering(b"R+004.2\r", received)) as server,
        Bench(tmp_path / "generated", link=server.address, timeout=20) as bench,
    ):
        assert bench.read("temperature_1") == 4.2
    assert received == [b"R1\r\n"]


def test_driver_of_version_0_4_sends_the_same_bytes_as_before(tmp_path):
    write_project(tmp_path / "old", [], {"old.py": RELEASED_DRIVER})
    received = []
    with (
        serving(answering(b"+4.2\r\n", received)) as server,
        Bench(tmp_path / "old", link=server.address, timeout=20) as bench,
    ):
        assert bench.read("input_A_kelvin") == 4.2
    assert received == [b"KRDG? A\n"]


def test_serial_terminators_apply_to_a_serial_server_but_not_to_gpib(tmp_path, stack, our_classes):
    _, driver_class = wrapped(tmp_path, "our_classes.Gauge", [], ["volts"])

    def read(link):
        driver = driver_class()
        driver.link = connected(stack, link)
        driver.open()
        return driver.volts()

    received = []
    adapter = GpibAdapter({5: answering(b"1\n", received)()})
    assert read(stack.enter_context(serving(lambda: adapter)).address + "?gpib=5") == 1
    assert read(stack.enter_context(serving(answering(b"2\r", received, b"\r"))).address) == 2
    assert received == [b"V?\r\n", b"V?\r"]


@pytest.mark.parametrize("form", ["{}", "ASRL{}::INSTR"])
@pytest.mark.parametrize(("option", "speed"), [("", termios.B57600), ("?baud=300", termios.B300)])
def test_class_sets_the_serial_line_unless_the_link_does(stack, form, option, speed):
    path = stack.enter_context(serial_port(Line(V=12)))
    link = connected(stack, form.format(path) + option)
    two = pyvisa.constants.StopBits.two
    instrument = plain_instrument(link, asrl={"baud_rate": 57600, "stop_bits": two})

    assert instrument.values("V?") == [12]
    with open(path, "rb", buffering=0) as port:
        _, _, flags, _, found, _, _ = termios.tcgetattr(port)
    assert (found, flags & termios.CSTOPB) == (speed, termios.CSTOPB)


def test_clear_trigger_and_status_byte_reach_an_instrument_behind_a_gpib_adapter(stack):
    adapter = GpibAdapter({5: Line(V=12)})
    link = connected(stack, stack.enter_context(serving(lambda: adapter)).address + "?gpib=5")
    instrument = plain_instrument(link)

    for resource in (instrument.adapter.connection, link.visa()):
        adapter.operations.clear()
        resource.clear()
        resource.assert_trigger()
        assert (resource.read_stb(), float(resource.query("V?"))) == (16, 12)
        assert adapter.operations == [(5, "clr"), (5, "trg"), (5, "spoll")]


def test_device_clear_reaches_a_visa_link_only_if_a_write_is_allowed(stack, monkeypatch):
    server = stack.enter_context(Vxi11Server(Line(V=12)))
    instrument = plain_instrument(connected(stack, server.resource))
    instrument.adapter.connection.clear()
    assert (instrument.ask("V?"), server.clears) == ("12", 1)

    def refuse(_):
        raise WriteRefused("the lease has ended")

    monkeypatch.setattr(Link, "_before_send", staticmethod(refuse))
    with pytest.raises(WriteRefused):
        instrument.adapter.connection.clear()
    assert server.clears == 1


@pytest.mark.parametrize("kind", ["vxi-11", "adapter"])
def test_wrap_with_a_link_reports_the_constructors_device_clear(tmp_path, stack, our_classes, kind):
    if kind == "vxi-11":
        link = stack.enter_context(Vxi11Server(Line(V=12))).resource
    else:
        adapter = GpibAdapter({5: Line(V=12)})
        link = stack.enter_context(serving(lambda: adapter)).address + "?gpib=5"

    report = wrap("pymeasure:our_classes.Asking", tmp_path / "asking", None, [], [], {}, link)
    assert "Asking sends a device clear at every takeover" in "\n".join(report)


def test_block_opens_only_the_link_and_restores_pyvisa():
    original = pyvisa.highlevel.open_visa_library
    with pytest.raises(ValueError, match="is not the address of its link"), Link().visa_address():
        pyvisa.ResourceManager().open_resource("ASRLother::INSTR")
    assert pyvisa.highlevel.open_visa_library is original


class Timed(Link):
    def __init__(self):
        super().__init__()
        self.sent, self.timeouts = [], []

    def _send(self, data, *, afresh):
        self.sent.append(data)

    def _receive(self):
        return self._receive_within(None)

    def _receive_within(self, timeout_ms):
        self.timeouts.append(timeout_ms)
        return b"1\r\n"


def test_settings_of_the_adapters_connection_apply_to_pymeasures_queries():
    link = Timed()
    instrument = Instrument(link.pymeasure(), "plain", includeSCPI=False)
    instrument.ask("A?")

    instrument.adapter.connection.timeout = 20000
    instrument.ask("B?")
    assert instrument.read_bytes(3) == b"1\r\n"
    assert link.timeouts == [None, 20000, 20000]

    instrument.adapter.connection.write_termination = "\r"
    instrument.adapter.connection.read_termination = "\r\n"
    assert instrument.ask("C?") == "1"
    assert link.sent == [b"A?\n", b"B?\n", b"C?\r"]


def test_silent_instrument_on_a_serial_port_is_a_timeout_and_not_a_hung_driver(tmp_path, stack):
    source = """
from labkeeper.driver import Driver, tag
class Meter(Driver):
    def open(self): self.meter = self.link.visa(timeout=60000)
    @tag
    def volts(self) -> float: return float(self.meter.query("V?"))
"""
    write_project(tmp_path / "patient", [], {"patient.py": source})
    path = stack.enter_context(serial_port(answering(b"", [])()))
    with Bench(tmp_path / "patient", link=path, timeout=1) as bench, pytest.raises(TimeoutError):
        bench.read("volts")


def test_setter_that_sends_many_steps_without_a_sleep_lets_other_methods_run(monkeypatch):
    link, clock = Timed(), [0.0]
    monkeypatch.setattr(time, "monotonic", lambda: clock[0])

    def ramp():
        for step in range(10):
            link.tell(f"V {step}")
            clock[0] += 0.25

    steps = steps_of(ramp, lambda: False, link, 1.0)
    assert [len(link.sent) for _ in steps] == [2, 4, 6, 8]
    assert len(link.sent) == 10


def test_wrap_gives_time_to_the_sleeps_of_a_class_without_waiting_for_them(tmp_path, our_classes):
    report, driver = wrapped(tmp_path, "our_classes.Bridge", ["gain"], ["average"], baudrate=300)
    assert driver.open_timeout == "30s"
    assert tags(driver)["gain"]["stop"] == "stop_gain"
    driver().stop_gain()  # It must not fail, because the setter only pauses.
    assert driver.device_timeout == "6s"  # The sleep, one response, and the transfer.
    assert "baudrate=300 has no effect" in report


@pytest.mark.parametrize(
    ("writable", "read_only", "timeout"),
    [([], ["volts"], "5s"), (["gain"], [], "9s"), ([], ["volts", "charge"], "61s")],
)
def test_device_waits_as_long_as_the_class(tmp_path, our_classes, writable, read_only, timeout):
    report, driver = wrapped(tmp_path, "our_classes.Slow", writable, read_only)
    assert (driver.device_timeout, "silent instrument" in report) == (timeout, timeout == "61s")


def test_slow_response_arrives_without_a_timeout_option(tmp_path, our_classes):
    class Integrating(Twin):
        def answer(self, sent):
            time.sleep(2.5)
            return b"12\n"

    folder = tmp_path / "slow_meter"
    wrap("pymeasure:our_classes.Slow", folder, None, [], ["volts"], {}, "")
    (folder / "our_classes.py").write_text(OUR_CLASSES)
    with (
        serving(Integrating) as meter,
        Bench(folder, link=f"tcp://{meter.address}") as bench,
    ):
        assert bench.read("volts") == 12

    (site := tmp_path / "site.toml").write_text(HEAD)
    update = ["tags", folder, "--site", site, "--device=meter"]
    tool(*update, "--segment=hall", f"--link={meter.address}")
    assert 'timeout = "5s"' in site.read_text()

    site.write_text(site.read_text().replace('"5s"', '"20s"'))
    tool(*update)
    assert 'timeout = "20s"' in site.read_text()


def test_wrap_names_its_guesses_and_a_value_of_another_type_is_bad(tmp_path, our_classes):
    names = ["balance", "temperature", "turns"]
    report, driver_class = wrapped(tmp_path, "our_classes.Bridge", [], names)
    assert "the type of balance, temperature is a guess" in report

    driver = driver_class()
    driver.instrument = types.SimpleNamespace(balance="LOW\n", temperature=2.5, turns=2.0)
    assert (driver.balance(), driver.temperature(), driver.turns()) == ("LOW", 2.5, 2)
    for name, value in (("balance", 2.5), ("balance", None), ("turns", 2.5), ("turns", 9.9e37)):
        setattr(driver.instrument, name, value)
        with pytest.raises((TypeError, ValueError), match="is not a"):
            getattr(driver, name)()


def test_class_that_takes_only_an_adapter_is_wrapped_with_a_warning(tmp_path, our_classes):
    report, driver_class = wrapped(tmp_path, "our_classes.Old", [], ["volts"])
    assert "Old fails with an address" in report

    driver = driver_class()
    driver.link = Timed()
    driver.open()
    assert (driver.volts(), driver.link.sent) == (1, [b"V?\n"])
