"""Drivers that use instrument libraries: `link.visa()`, PyVISA's errors, refused values, tag
keywords and `driver wrap` for PyMeasure.
"""

import math
import random
import re
import runpy
import struct
import subprocess
import types
from enum import IntEnum

import pytest
import pyvisa
from harness import PROGRAM, ROOT
from rigging import HEAD, SourceMeter, serving, tool

from labkeeper.driver import DeviceError, Driver, Link, Pushed
from labkeeper.driver._authoring._effects import first_effect
from labkeeper.driver._authoring._new import write_project
from labkeeper.driver._execution._port import ConfigError
from labkeeper.driver._site_file import tags, update_site
from labkeeper.driver._wrap import _source, wrap
from labkeeper.driver._wrap._model import Quantity
from labkeeper.driver.bench import Bench, Crashed

METER = """
import enum, os, pyvisa
from labkeeper.driver import *

class Mode(enum.IntEnum):
    OFF = 0
    FAST = 4

class MeterTwin(Twin):
    def answer(self, sent): return b"1.5\\n" if sent.endswith(b"?\\n") else b""

class Meter(Driver):
    twin, current = MeterTwin, Mode.OFF
    def __init__(self, port=""): self.port = port
    def open(self):
        if self.port:
            name = "TCPIP::%s::%s::SOCKET" % tuple(self.port.split(":"))
            self.meter = pyvisa.ResourceManager("@py").open_resource(name, read_termination="\\n", write_termination="\\n", timeout=50)
            return
        self.meter = self.link.visa(timeout=2000)
        try: model = self.meter.query("*IDN?")
        except Exception: model = None  # QCoDeS does this.
        model.upper()
    @tag
    def pid(self) -> int: return os.getpid()
    @tag
    def volts(self) -> float: return float(self.meter.query("V?"))
    @volts.write
    def write_volts(self, value):
        if value > 10: raise ValueError(f"{value} is too high", "setting volts")
        self.meter.write(f"V {value}")
        if value < 0: raise ValueError("after the write")
    @tag
    def timeout(self) -> int: return int(self.meter.timeout)
    @timeout.write
    def write_timeout(self, value): self.meter.timeout = value
    @tag
    def unreachable(self) -> str: return pyvisa.ResourceManager("@py").open_resource("TCPIP::127.0.0.1::99999::SOCKET").query("V?")
    @tag
    def status(self) -> int: return self.meter.read_stb()
    @tag
    def mode(self) -> Mode: return self.current
    @mode.write
    def write_mode(self, value): self.current = Mode[value.name]
"""  # noqa: E501


@pytest.fixture
def meter(tmp_path):
    write_project(tmp_path / "visa_meter", [], {"visa_meter.py": METER})
    return tmp_path / "visa_meter"


class Scripted(Link):
    """A link on which the response arrives in pieces of random sizes."""

    def __init__(self, response, rng):
        super().__init__()
        self.response, self.rng, self.sent = response, rng, []

    def _send(self, data, *, afresh):
        self.sent.append(data)

    def _receive(self):
        count = self.rng.randint(1, 40)
        piece, self.response = self.response[:count], self.response[count:]
        if not piece:
            raise TimeoutError
        return piece


def test_visa_resource_reads_text_and_binary_values_however_they_are_split():
    for seed in range(100):
        rng = random.Random(seed)
        # 10 is the terminator.
        values = rng.choices([10, 2570, -1, 35, 13], k=rng.randrange(1, 60))
        data = struct.pack(f">{len(values)}h", *values)
        block = b"#3%03d%s\n" % (len(data), data)
        link = Scripted(b"1,2.5\n" + block + b"last\n", rng)
        resource = link.visa(chunk_size=rng.randint(8, 50))
        assert isinstance(resource, pyvisa.resources.MessageBasedResource)
        assert resource.query_ascii_values("A?") == [1, 2.5], seed
        assert resource.query_binary_values("B?", "h", is_big_endian=True) == values, seed
        assert resource.read() == "last", seed
        resource.write_binary_values("C ", [10], "B")
        assert link.sent == [b"A?\n", b"B?\n", b"C #11\n\n"]
    with pytest.raises(pyvisa.VisaIOError, match="VI_ERROR_TMO"):
        resource.read()


def test_visa_discards_a_late_response_before_the_next_query():
    class Late(Scripted):
        def _send(self, data, *, afresh):
            self.response = (b"" if afresh else self.response) + (
                b"1.5\n" if data == b"V?\n" else b"Mak"
            )

    link = Late(b"", random.Random(0))
    resource = link.visa()
    with pytest.raises(pyvisa.VisaIOError, match="VI_ERROR_TMO"):
        resource.query("*IDN?")
    link.response += b"er,1\n"
    assert resource.query("V?") == "1.5"


@pytest.mark.parametrize(
    "query",
    ["self.link.visa().query", "Instrument(self.link.pymeasure(), 'meter', includeSCPI=False).ask"],
)
def test_repeated_response_does_not_shift_the_readings_of_a_library(tmp_path, query):
    source = f"""
from pymeasure.instruments import Instrument
from labkeeper.driver import Driver, Twin, tag

class Repeating(Twin):
    def answer(self, sent): return b"1\\n1\\n" if sent == b"V?\\n" else b"2\\n"

class Meter(Driver):
    twin = Repeating
    def open(self): self.query = {query}
    @tag
    def volts(self) -> float: return float(self.query("V?"))
    @tag
    def amps(self) -> float: return float(self.query("I?"))
    @tag
    def both_lines(self) -> str: return self.query("V?") + self.query("I?")
"""
    write_project(tmp_path / "repeating", [], {"repeating.py": source})
    with Bench(tmp_path / "repeating", timeout=20) as bench:
        assert [bench.read(name) for name in ("volts", "amps", "both_lines")] == [1, 2, "11"]


def test_pymeasure_adapter_accepts_a_terminator_that_pyvisa_refuses():
    link = Scripted(b"1.5\r\n\r\n", random.Random(0))
    link.receive_end = "\r\n\r\n"
    assert link.pymeasure().read() == "1.5"


def test_errors_over_the_nodes_link_do_not_restart_the_driver(meter):
    with Bench(meter, timeout=20) as bench:
        pid = bench.read("pid")
        assert bench.read("volts") == 1.5
        with pytest.raises(DeviceError, match=r"^11\.0 is too high; setting volts$"):
            bench.write("volts", 11.0)
        with pytest.raises(OSError, match="VI_ERROR_NSUP_OPER"):
            bench.read("status")
        bench.write("timeout", 50)
        bench.silence()
        with pytest.raises(TimeoutError, match="VI_ERROR_TMO"):
            bench.read("volts")
        with pytest.raises(TimeoutError):
            bench.open()
        bench.silence(False)
        bench.write("mode", 4)
        with pytest.raises(DeviceError, match="3 is not a valid Mode"):
            bench.write("mode", 3)
        assert (bench.read("mode"), bench.read("pid")) == (4, pid)
        with pytest.raises(Crashed, match="after the write"):
            bench.write("volts", -1.0)


def test_errors_of_a_drivers_own_visa_resource_do_not_restart_it(meter):
    with Bench(meter, link="own", settings={"port": "{twin}"}, timeout=20) as bench:
        pid = bench.read("pid")
        bench.silence()
        with pytest.raises(TimeoutError, match="VI_ERROR_TMO"):
            bench.read("volts")
        with pytest.raises(OSError, match="could not connect"):
            bench.read("unreachable")
        assert bench.read("pid") == pid


def test_int_enum_is_an_integer_tag_with_labels():
    class Mode(IntEnum):
        OFF = 0
        FAST = 4

    class Pump(Driver):
        state = Pushed(Mode, labels={0: "stopped"})

    assert tags(Pump)["state"]["labels"] == {"0": "stopped"}
    Pump.mode = Pushed(Mode)
    assert tags(Pump)["mode"] == {
        "type": "i64",
        "labels": {"0": "OFF", "4": "FAST"},
        "pushed": True,
    }


def test_misspelled_keyword_fails_with_a_suggestion(meter):
    (meter / "visa_meter.py").write_text(
        METER.replace("@tag\n    def volts", "@tag(tolerence=0.1)\n    def volts")
    )
    (meter / "site.toml").write_text(HEAD)
    for arguments in (
        ["run", meter, "--sim"],
        ["tags", meter, "--site", meter / "site.toml", "--device", "m"],
    ):
        assert "Meter.volts has the unknown keyword tolerence; did you mean tolerance?" in tool(
            *arguments, status=2
        )


def wrapped(tmp_path, source, writable=(), read_only=()):
    """Returns the report of `driver wrap`, and the tags of the driver that it wrote."""
    folder = tmp_path / f"wrapped{len(list(tmp_path.iterdir()))}"
    report = wrap(source, folder, "Wrapped", list(writable), list(read_only), {}, "")
    return "\n".join(report), tags(runpy.run_path(str(folder / f"{folder.name}.py"))["Wrapped"])


def test_wrap_takes_units_limits_and_labels_from_the_class_and_makes_only_named_tags_writable(
    tmp_path,
):
    source = "pymeasure:keithley.Keithley2400"
    report, found = wrapped(
        tmp_path,
        source,
        ["source_voltage", "current", "source_enabled", "source_mode"],
        ["source_current"],
    )
    assert {
        name: (keys["type"], keys.get("unit"), keys.get("access")) for name, keys in found.items()
    } == {
        "source_voltage": ("f64", "V", "rw"),
        "current": ("f64", "A", None),
        "source_enabled": ("bool", None, "rw"),
        "source_mode": ("i64", None, "rw"),
        "source_current": ("f64", "A", None),
    }
    assert found["source_voltage"]["limits"] == {"min": -210, "max": 210}
    assert found["source_mode"]["labels"] == {"0": "current", "1": "voltage"}
    assert (
        "at every takeover, Keithley2400 sends ':FORMAT:ELEMENTS" in report
        and "polling current sends MEASure" in report
    )
    _, everything = wrapped(tmp_path, source)
    assert found.keys() < everything.keys() and not any(
        "access" in keys for keys in everything.values()
    )
    device = {
        "segment": "hall",
        "driver": "python",
        "code": "a",
        "digest": "0" * 32,
        "class": "A",
        "link": "own",
    }
    (tmp_path / "site.toml").write_text(update_site(HEAD, "smu", device, everything | found)[0])
    subprocess.run([PROGRAM, "site", "check", tmp_path / "site.toml"], check=True)


def test_polls_of_a_wrapped_class_send_only_plain_queries(tmp_path):
    _, found = wrapped(tmp_path, "pymeasure:keithley.Keithley2400")
    assert [found[name].get("poll") for name in ("current", "voltage", "source_voltage")] == [
        False,
        False,
        "10s",
    ]
    for message in (
        ":MEASure:CURR?",
        "meas2:volt?",
        ":READ?",
        "*TST?",
        "*ESR?",
        "SYST:ERR?",
        "STAT:QUES?",
        "CONF:VOLT;:FETC?",
    ):
        assert first_effect(["VOLT?", message], [], is_setting=False) == message
    for message in (
        "FETC?",
        "KRDG? A",
        "IN_PV_00",
        "CALC:DATA?",
        "STAT:OPER:COND?",
        "MEASU:IMM:VAL?",
        "INST:NSEL 2;:VOLT?",
        "READY?",
    ):
        assert first_effect([message], [], is_setting=False) is None, message
    assert first_effect(["OUTP ON", "FETC?"], ["OUTP ON"], is_setting=True) == "OUTP ON"
    assert first_effect(["CAL:AUTO?"], [], is_setting=True) is None


def test_setting_whose_query_has_an_effect_is_write_only():
    library = types.SimpleNamespace(
        GET="self.instrument.{path}", SET="self.instrument.{path} = {value}", CLOSE=[]
    )
    quantity, namespace = (
        Quantity("volt", "x", "", "", True, float, (0, 5), is_writable=True, effect=":READ?"),
        {"__name__": "generated"},
    )
    exec(_source.driver("Source", library, "pathlib.Path", ["pass"], [], [quantity], {}), namespace)
    assert tags(namespace["Source"])["volt"] == {
        "type": "f64",
        "access": "w",
        "limits": {"min": 0, "max": 5},
    }


def test_wrap_finds_channels_and_the_terminators_of_the_class(tmp_path):
    _, found = wrapped(tmp_path, "pymeasure:lakeshore.LakeShore331", ["input_A_kelvin"])
    assert found["input_A_kelvin"]["unit"] == "K"

    driver = runpy.run_path(str(tmp_path / "wrapped0/wrapped0.py"))["Wrapped"]()
    driver.link = Scripted(b"+4.2\r\n", random.Random(0))
    driver.open()
    assert driver.instrument.adapter.connection.read_termination == "\r\n"
    assert (driver.input_A_kelvin(), driver.link.sent) == (4.2, [b"KRDG? A\r\n"])


@pytest.mark.parametrize(
    ("source", "names", "expected"),
    [
        ("keithley.Keithley2400", [], "is not LIBRARY:MODULE.CLASS"),
        ("pymeasure:keithly.Keithley2400", [], "did you mean keithley"),
        ("pymeasure:keithley.Keithley240", [], "did you mean .*Keithley2400"),
        ("pymeasure:keithley.Keithley2400", ["source_votage"], "did you mean source_voltage"),
        ("pymeasure:keithley.Keithley2400", ["buffer_data"], "buffer_data cannot be a tag"),
        ("pymeasure:yokogawa.Yokogawa7651", ["nothing_like_it"], "choose from: "),
        ("pymeasure:spellmanhv.SpellmanXRV", [], "pass --link tcp://HOST:PORT"),
    ],
)
def test_wrap_explains_why_it_fails_and_writes_nothing(tmp_path, source, names, expected):
    with pytest.raises(ConfigError, match=expected):
        wrapped(tmp_path, source, names)
    assert not list(tmp_path.iterdir())


def test_any_names_and_texts_of_a_class_give_a_valid_driver():
    library = types.SimpleNamespace(
        GET="self.instrument.{path}", SET="self.instrument.{path} = {value}", CLOSE=[]
    )
    for seed in range(200):
        rng = random.Random(seed)
        texts = ["".join(rng.choices("a1 \"'\\\n#{}µ", k=rng.randrange(6))) for _ in range(5)]
        names = rng.sample(
            ["open", "link", "tag", "float", "class", "x", "X", "write_x", "x_", "µ", "a" * 70], 4
        )
        quantities = [
            Quantity(name, "x", texts[0], texts[1], has_setter=True, kind=float, is_writable=True)
            for name in names
        ]
        quantities[0].set_choices(texts[2:], is_mapped=True)
        namespace = {"__name__": "generated"}
        exec(
            _source.driver("Path", library, "pathlib.Path", ["pass"], texts, quantities, {}),
            namespace,
        )
        found = tags(namespace["Path"])
        assert len(found) == 4 and all(
            re.fullmatch(r"[A-Za-z]\w{0,63}", name, re.ASCII) for name in found
        ), seed
        assert all(keys["access"] == "rw" for keys in found.values()), seed
        assert list(found.values())[1].get("unit", "") == texts[1], seed


def test_wrapped_flag_is_not_true_for_every_text():
    library = types.SimpleNamespace(GET="self.instrument.{path}", CLOSE=[])
    quantities, namespace = (
        [Quantity("output", "x", "", "", has_setter=False, kind=bool)],
        {"__name__": "generated"},
    )
    exec(_source.driver("Source", library, "pathlib.Path", ["pass"], [], quantities, {}), namespace)
    driver = namespace["Source"]()

    def read(response):
        driver.instrument = types.SimpleNamespace(x=response)
        return driver.output()

    assert [read(response) for response in (True, False, 1.0, "0")] == [True, False, True, False]
    with pytest.raises(ValueError):
        read("OFF")


def test_wrapped_number_has_no_value_when_the_instrument_reports_an_overflow():
    library = types.SimpleNamespace(GET="self.instrument.{path}", CLOSE=[])
    quantities, namespace = (
        [Quantity("current", "x", "", "", has_setter=False, kind=float)],
        {"__name__": "generated"},
    )
    exec(_source.driver("Source", library, "pathlib.Path", ["pass"], [], quantities, {}), namespace)
    driver = namespace["Source"]()

    def read(response):
        driver.instrument = types.SimpleNamespace(x=response)
        return driver.current()

    assert all(math.isnan(read(response)) for response in (9.9e37, -9.9e37, "+9.91E+37"))
    assert [read(response) for response in ("1.5", 1e38)] == [1.5, 1e38]


def test_another_spelling_of_a_duration_is_not_reported_as_a_difference():
    def notes(site_poll):
        text = update_site(HEAD, "meter", {"driver": "python"}, {"volts": {"poll": site_poll}})[0]
        return update_site(text, "meter", {}, {"volts": {"poll": "1min"}})[1]

    assert notes("1m") == []
    assert len(notes("2m")) == len(notes(False)) == 1


def test_docs_visa_example_reads_its_instrument(tmp_path):
    page = (ROOT / "docs/guides/python-instruments.md").read_text()
    source = next(
        block
        for block in re.findall(r"(?s)```python\n(.*?)```", page)
        if "link.visa(" in block and "qcodes" not in block
    )
    write_project(tmp_path / "docs_scope", [], {"docs_scope.py": source})
    with (
        serving(SourceMeter) as instrument,
        Bench(tmp_path / "docs_scope", link=f"tcp://{instrument.address}", timeout=20) as bench,
    ):
        assert bench.read("peak") == 10
