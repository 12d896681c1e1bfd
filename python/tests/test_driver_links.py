"""VISA and serial links, shared links, long setters and the timeout of `open()`. The instrument's
state decides.
"""

import contextlib
import functools
import os
import random
import signal
import socket
import subprocess
import sysconfig
import termios
import threading
import time
import tomllib

import pytest
from adapters import GpibAdapter, Line, Vxi11Server, serial_port
from conftest import LONG_LEASE
from harness import PROGRAM, Site, free_port, until
from rigging import HEAD, LINKED, add_device, good, running, seen, serving, tool

import labkeeper
from labkeeper.driver import Driver, action, tag
from labkeeper.driver._authoring._new import write_project
from labkeeper.driver._code import Code
from labkeeper.driver._deployment import _link_packages
from labkeeper.driver._execution._port import ConfigError
from labkeeper.driver._links import _address
from labkeeper.driver._links._transports import TRANSPORTS
from labkeeper.driver._wrap import wrap
from labkeeper.driver.bench import Bench, Crashed


def interlock(*tags):
    return (
        '[interlocks.door]\nstage = "interlock"\nrequire = "hall/door/opened < 1"\n'
        f'tags = {list(tags)}\nmax_age = "1m"\n'
    )


@pytest.fixture(scope="module")
def env(tmp_path_factory):
    """Installs the driver. It gets pyserial and PyVISA from this Python, so that nothing is
    downloaded.
    """
    directory = tmp_path_factory.mktemp("drivers")
    tool("install", LINKED.folder, LABKEEPER_DRIVERS=str(directory))
    (next(directory.glob("*/lib/*/site-packages")) / "test-packages.pth").write_text(
        sysconfig.get_path("purelib")
    )
    return {"LABKEEPER_DRIVERS": str(directory)}


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


def link_to(stack, twin, kind):
    if kind in ("serial", "visa-serial"):
        path = stack.enter_context(serial_port(twin))
        return f"serial://{path}" if kind == "serial" else f"visa://ASRL{path}::INSTR"
    if kind == "vxi-11":
        return f"visa://{stack.enter_context(Vxi11Server(twin)).resource}"
    address = stack.enter_context(serving(lambda: twin)).address
    return (
        f"tcp://{address}"
        if kind == "tcp"
        else f"visa://TCPIP::{address.replace(':', '::')}::SOCKET"
    )


def start(stack, tmp_path, env, text):
    site = stack.enter_context(Site(tmp_path, text, nodes=1, node_toml=LONG_LEASE, env=env))
    return site, stack.enter_context(labkeeper.Lab(site.endpoints, timeout=60))


def wait_for_interlock(site):
    until(lambda: "healthy" in site.cli("interlocks"), "the interlock has a verdict")


def site_check(tmp_path, text):
    (tmp_path / "site.toml").write_text(text)
    result = subprocess.run(
        [PROGRAM, "site", "check", tmp_path / "site.toml"], capture_output=True, text=True
    )
    return result.stdout + result.stderr if result.returncode else ""


@pytest.mark.parametrize(
    ("typed", "stored"),
    [
        ("10.1.0.7:5025", "tcp://10.1.0.7:5025"),
        ("[::1]:5025", "tcp://[::1]:5025"),
        ("GPIB0::24::INSTR", "visa://GPIB0::24::INSTR"),
        ("ASRL/dev/ttyS0::INSTR?baud=300", "visa://ASRL/dev/ttyS0::INSTR?baud=300"),
        ("/dev/ttyUSB0?format=7E1&gpib=5", "serial:///dev/ttyUSB0?format=7E1&gpib=5"),
        ("COM3", "serial://COM3"),
        ("rfc2217://moxa:4001", "serial://rfc2217://moxa:4001"),
    ],
)
def test_address_gets_the_form_of_the_site_file(typed, stored):
    assert _address.normalize(typed) == stored


@pytest.mark.parametrize("scheme", ["socket", "rfc2217"])
def test_timeout_of_the_device_ends_an_unanswered_handshake_with_a_serial_server(scheme):
    # One connection fills the backlog, so the kernel ignores the next handshake.
    with (
        socket.create_server(("127.0.0.1", 0), backlog=0) as server,
        socket.create_connection(server.getsockname()) as other,
    ):
        link = TRANSPORTS["serial"](
            _address.parse(f"serial://{scheme}://127.0.0.1:{server.getsockname()[1]}"), 1_000
        )
        # pyserial reports its own timeout as a plain OSError.
        with pytest.raises(
            TimeoutError, match="cannot be opened: the instrument did not respond in time"
        ):
            link.connect()
        assert other.send(b"still open") == 10


def test_timeout_of_the_device_ends_the_handshake_with_each_address_of_a_serial_server(monkeypatch):
    with (
        socket.create_server(("127.0.0.1", 0), backlog=0) as server,
        socket.create_connection(server.getsockname()),
    ):
        addresses, errors = socket.getaddrinfo(*server.getsockname(), type=socket.SOCK_STREAM), []

        class RecordingSocket(socket.socket):
            def connect(self, address):
                try:
                    super().connect(address)
                except OSError as error:
                    errors.append(type(error))
                    raise

        monkeypatch.setattr(socket, "getaddrinfo", lambda *_: addresses * 2)
        monkeypatch.setattr(socket, "socket", RecordingSocket)
        with pytest.raises(TimeoutError):
            TRANSPORTS["serial"](
                _address.parse(f"serial://socket://127.0.0.1:{server.getsockname()[1]}"), 500
            ).connect()
        assert len(errors) == 2 and TimeoutError not in errors, (
            "pyserial's own timeout ended a handshake"
        )


def test_node_and_tools_accept_the_same_links(tmp_path):
    rng = random.Random(54)
    starts = [
        "tcp://h:1",
        "tcp://h",
        "host://h:2",
        "visa://GPIB0::1",
        "visa://",
        "serial:///dev/x",
        "serial://x",
        "serial://COM1",
    ]
    options = [
        "baud=9600",
        "baud=0",
        "baud=+1",
        "format=8N1",
        "format=9N1",
        "flow=rtscts",
        "flow=",
        "backend=@py",
        "backend=/x.so",
    ]
    options += ["gpib=30", "gpib=31", "gpib=07", "gpib", "x=1"]
    text, is_valid = HEAD, {}
    for number in range(300):
        link = (
            rng.choice(starts)
            .replace("h:", f"h{number}:")
            .replace("/x", f"/x{number}")
            .replace("1", f"1{number}")
        )
        link += "?" * bool(chosen := rng.choices(options, k=rng.randrange(3))) + "&".join(chosen)
        try:
            is_valid[number] = _address.normalize(link) == link
        except ConfigError:
            is_valid[number] = False
        # A link that is not even well-formed would hide the findings about all others.
        if not link.startswith(("tcp://h?", "visa://?")) and link not in ("tcp://h", "visa://"):
            keys = (
                f'segment = "hall"\ndriver = "python"\ncode = "a 1"\ndigest = "{"a" * 32}"\n'
                f'class = "A"\nlink = "{link}"\n'
            )
            text += f"[devices.d{number}]\n{keys}"
    report = site_check(tmp_path, text)
    for name in tomllib.loads(text)["devices"]:
        assert (f"devices.{name}.link" not in report) == is_valid[int(name[1:])], name
    assert 30 < sum(is_valid.values()) < 270


def test_site_check_refuses_a_link_that_cannot_be_shared(tmp_path):
    text = add_device(
        HEAD + "[segments.yard]\n", LINKED, "a", "Door", "serial:///dev/ttyS0?baud=300&gpib=1"
    )
    assert not site_check(
        tmp_path, add_device(text, LINKED, "b", "Door", "serial:///dev/ttyS0?gpib=2&baud=300")
    )
    assert "differs from that of a" in site_check(
        tmp_path, add_device(text, LINKED, "b", "Door", "serial:///dev/ttyS0?baud=600")
    )

    # Two segments may each have a ttyS0, unless one node would open both.
    apart = add_device(text, LINKED, "b", "Door", "serial:///dev/ttyS0?baud=300", segment="yard")
    assert not site_check(tmp_path, apart)
    for segment in ("[segments.hall]", "[segments.yard]"):
        apart = apart.replace(segment, f'{segment}\nhome = "lab-a"')
    assert "one segment" in site_check(tmp_path, apart)


@pytest.mark.parametrize(
    "dependencies",
    ["", "dependencies = []\n", 'dependencies = [\n  "numpy", # arrays\n  "PyVISA>=1",\n]\n'],
)
def test_packages_of_a_link_are_added_to_the_project_once(tmp_path, dependencies):
    (tmp_path / "pyproject.toml").write_text(f'[project]\nname = "a"\n{dependencies}')
    packages = _address.requirements("ASRL1::INSTR")
    assert "pyserial" in _link_packages.add_to_project(tmp_path, packages)
    assert _link_packages.add_to_project(tmp_path, packages) == []
    assert ("# arrays" in dependencies) == ("# arrays" in (tmp_path / "pyproject.toml").read_text())
    assert (tmp_path / "pyproject.toml").read_text().lower().count('"pyvisa') == 2


@pytest.mark.parametrize("kind", ["serial", "visa-serial", "visa-socket", "vxi-11"])
def test_bench_reads_and_writes_over_the_link(stack, kind):
    line = Line(V=12)
    bench = stack.enter_context(
        Bench(
            LINKED.folder, "Supply", link=link_to(stack, line, kind).partition("://")[2], timeout=20
        )
    )
    bench.write("amps", 3)
    assert (bench.read("volts"), bench.read("amps"), line.writes) == (12, 3, ["I +3"])


def test_visa_resource_of_a_visa_link_reads_to_the_end_flag_and_has_a_status_byte(stack):
    server = stack.enter_context(Vxi11Server(Line(V=12)))
    link = TRANSPORTS["visa"](_address.parse(server.resource), 20_000)
    link.connect()
    resource = link.visa(read_termination=None)
    assert (resource.query("V?"), resource.read_stb(), server.links) == ("12", 16, 1)
    link.disconnect()
    assert server.links == 0


def test_serial_port_gets_its_settings_and_explains_failures(stack, tmp_path):
    path = stack.enter_context(serial_port(Line()))
    link = TRANSPORTS["serial"](_address.parse(f"{path}?baud=19200&format=8N2"), 1000)
    link.connect()
    stack.callback(link.disconnect)
    _, _, flags, _, speed, _, _ = termios.tcgetattr(link._connection.fd)
    assert (speed, flags & termios.CSTOPB, flags & termios.HUPCL) == (
        termios.B19200,
        termios.CSTOPB,
        0,
    )
    for target, reason in (
        (path, "is using it"),
        (tmp_path / "none", "no such port"),
        (__file__, "not a serial port"),
    ):
        with pytest.raises(OSError, match=reason):
            TRANSPORTS["serial"](_address.parse(str(target)), 1000).connect()


def test_wrap_takes_a_serial_port_and_adds_its_package(stack, tmp_path):
    wrap(
        "pymeasure:keithley.Keithley2000",
        tmp_path / "meter",
        None,
        [],
        ["voltage_range"],
        {},
        link_to(stack, Line(), "serial"),
    )
    assert "pyserial" in Code(tmp_path / "meter").dependencies


def test_run_uses_a_serial_gate_and_a_missing_claim_is_explained(stack, tmp_path):
    path, address = stack.enter_context(serial_port(Line(V=12))), f"127.0.0.1:{free_port()}"
    stack.enter_context(
        running(
            PROGRAM,
            "gate",
            "--listen",
            address,
            "--serial",
            path,
            "--line=9600,8N1",
            "--state",
            tmp_path / "state",
        )
    )
    run = [
        "run",
        LINKED.folder,
        "--class=Supply",
        f"--link={address}",
        "--count=1",
        "--timeout=20s",
    ]
    until(lambda: "volts  12.0" in tool(*run, "--gate"), "the gate relays")
    assert "fence = { gate" in tool(*run)


def readings_while(lab, tags, fault):
    """Returns the good values of the tags from before a fault until all have recovered."""
    values = {name: set() for name in tags}
    subscription = lab.on(
        tags, lambda reading: values[reading.tag].update([reading.value] * reading.is_good), hz=50
    )
    fault()
    for name in tags * 3:
        values[name].add(
            until(
                lambda name=name: lab.measure(name).is_good and lab.measure(name),
                f"{name} recovers",
            ).value
        )
    subscription.cancel()
    return list(values.values())


def test_late_response_shifts_no_reading_on_any_link(stack, tmp_path, env):
    lines = {kind: Line(V=12, I=3) for kind in ("serial", "visa-serial")}
    links = {kind: link_to(stack, line, kind) for kind, line in lines.items()}
    server = stack.enter_context(Vxi11Server(Line(V=12, I=3)))
    text = add_device(HEAD, LINKED, "vxi-11", "Supply", f"visa://{server.resource}", timeout="2s")
    for kind, link in links.items():
        text = add_device(text, LINKED, kind, "Supply", link, timeout="2s")
    _, lab = start(stack, tmp_path, env, text)
    tags = [f"hall/{kind}/{name}" for kind in (*links, "vxi-11") for name in ("volts", "amps")]
    assert [good(lab, name) for name in tags] == [12, 3] * 3

    def delay_responses():
        server.misses_read = True
        for line in lines.values():
            line.late.add("V?")
        until(
            lambda: not server.misses_read and not any(line.late for line in lines.values()),
            "a response is late",
        )

    assert readings_while(lab, tags, delay_responses) == [{12}, {3}] * 3


@pytest.mark.parametrize("kind", ["tcp", "serial"])
def test_instruments_share_a_gpib_adapter(stack, tmp_path, env, kind):
    adapter = GpibAdapter({8: Line(V=8, I=1), 24: Line(V=24, I=2)})
    link, text = link_to(stack, adapter, kind), HEAD
    for address in adapter.instruments:
        text = add_device(
            text, LINKED, f"m{address}", "Supply", f"{link}?gpib={address}", timeout="2s"
        )
    _, lab = start(stack, tmp_path, env, text)
    tags = [
        f"hall/m{address}/{name}" for address in adapter.instruments for name in ("volts", "amps")
    ]
    assert [good(lab, name) for name in tags] == [8, 1, 24, 2]
    lab.set("hall/m24/amps", 5, wait="verified")
    assert [line.writes for line in adapter.instruments.values()] == [[], ["I +5"]]

    def miss_read():
        adapter.misses_read = True
        until(lambda: not adapter.misses_read, "a response stays in its instrument")

    assert readings_while(lab, tags, miss_read) == [{8}, {1}, {24}, {5}]
    assert adapter.settings["savecfg"] == "0"


def test_failures_of_one_device_leave_the_others_on_its_line_working(stack, tmp_path, env):
    line = Line(aV=1, aI=2, bV=3, bI=4)
    link = link_to(stack, line, "tcp")
    text = add_device(HEAD, LINKED, "door", "Door", "own") + interlock("hall/b/amps")
    for unit in "ab":
        text = add_device(text, LINKED, unit, "Supply", link, settings={"unit": unit}, timeout="2s")
    site, lab = start(stack, tmp_path, env, text)
    tags, pid = (
        [f"hall/{unit}/{name}" for unit in "ab" for name in ("volts", "amps")],
        good(lab, "hall/b/pid"),
    )
    assert [good(lab, f"hall/{unit}/beat") for unit in "ab"] == ["a", "b"]
    wait_for_interlock(site)

    def delay_response():
        line.late.add("aI?")
        until(lambda: not line.late, "a response is late")

    assert readings_while(lab, tags, delay_response) == [{1}, {2}, {3}, {4}]
    os.kill(killed := good(lab, "hall/a/pid"), signal.SIGKILL)
    good(lab, "hall/a/pid", lambda new: new != killed)

    line.silent = "a"
    seen(lab, "hall/a/volts", lambda reading: not reading.is_good)
    lab.set("hall/b/amps", 6, wait="verified")
    # The line is now busy with an `open()` that does not return.
    site.apply(
        add_device(text, LINKED, "c", "SlowStart", link, settings={"unit": "c"}, open_timeout="2m")
    )
    until(lambda: line.values["cOPENING"], "the new device opens")
    lab.set("hall/door/opened", 1)
    until(lambda: line.values["bI"] == 0, "the safe value arrives")
    line.values["cREADY"] = 1
    good(lab, "hall/c/volts")
    assert good(lab, "hall/b/pid") == pid


def test_open_has_its_own_timeout(stack, tmp_path, env):
    (tmp_path / "site.toml").write_text(HEAD)
    link = link_to(stack, line := Line(), "tcp")
    tool(
        "tags",
        LINKED.folder,
        "--site",
        tmp_path / "site.toml",
        "--device=slow",
        "--segment=hall",
        "--class=SlowStart",
        f"--link={link}",
    )
    text = (tmp_path / "site.toml").read_text()
    assert 'open_timeout = "2min"' in text
    site, lab = start(stack, tmp_path / "site", env, text.replace('"2min"', '"100ms"'))
    seen(lab, "hall/slow/volts", lambda reading: "increase `open_timeout`" in reading.why)
    line.values["READY"] = 1
    site.apply(text)
    good(lab, "hall/slow/volts")


@pytest.mark.parametrize("kind", ["tcp", "serial"])
def test_long_setter_shows_progress_and_ends_at_a_stop_an_error_a_trip_and_a_restart(
    stack, tmp_path, env, kind
):
    link = link_to(stack, line := Line(V=12), kind)
    text = add_device(
        add_device(HEAD, LINKED, "door", "Door", "own"), LINKED, "m", "Magnet", link
    ) + interlock("hall/m/field", "hall/m/sweep")
    site, lab = start(stack, tmp_path, env, text)
    good(lab, "hall/m/volts")
    wait_for_interlock(site)

    def begin(value):
        line.writes.clear()
        command = lab.set("hall/m/field", value, wait="written")
        good(lab, "hall/m/field_progress", f"setting {value:.1f}".__eq__)
        return command

    command = begin(1)
    lab.set("hall/m/amps", 2, wait="verified")
    assert (lab.measure("hall/m/volts").value, lab.measure("hall/m/field_done").value) == (
        12,
        False,
    )
    line.values["FIELD"] = 1
    command.wait(60, until="verified")
    assert line.writes == ["TARGET 1", "I +2", "CLEANUP 1"]

    begin(2)
    assert lab.stop("hall/m/field")
    assert line.writes[:3] == ["TARGET 2", "CLEANUP 1", "HALT 1"]

    command = begin(3)
    line.values["QUENCH"] = 1
    with pytest.raises(labkeeper.VerifyFailed, match="has quenched"):
        command.wait(60, until="verified")
    line.values["QUENCH"] = 0

    # The readback matches, but the rest of the setter has never run.
    command = begin(4)
    os.kill(pid := good(lab, "hall/m/pid"), signal.SIGSTOP)
    line.values["FIELD"] = 4
    os.kill(pid, signal.SIGKILL)
    with pytest.raises(labkeeper.VerifyFailed, match="restarted"):
        command.wait(60, until="verified")

    line.values["GO"] = 1
    lab.set("hall/m/sweep", 1000, wait="written")
    good(lab, "hall/m/sweep_progress", lambda text: text not in ("", "at 0", "at 1", "at 2"))
    begin(5)
    lab.set("hall/door/opened", 1)
    until(lambda: line.values["SWEEP"] == 0, "the safe value is reached in steps")
    until(lambda: "CLEANUP 1" in line.writes, "the other setter has cleaned up")
    steps = [
        float(write.split()[1])
        for write in line.writes[line.writes.index("HALT 1") :]
        if write.startswith("SWEEP")
    ]
    assert steps == sorted(steps, reverse=True) and len(steps) > 2


@pytest.mark.parametrize(
    ("cls", "kind", "quenches"),
    [
        ("Magnet", "tcp", 0),
        ("Magnet", "serial", 0),
        ("Magnet", "tcp", 1),
        ("DeclaringMagnet", "tcp", 0),
    ],
)
def test_long_setter_cleans_up_after_a_trip_within_a_step(
    stack, tmp_path, env, cls, kind, quenches
):
    is_armed, is_in_step, has_tripped = threading.Event(), threading.Event(), threading.Event()

    class SlowLine(Line):
        def answer(self, sent):
            if sent.startswith(b"QUENCH?") and is_armed.is_set():
                is_in_step.set()
                has_tripped.wait()
            return super().answer(sent)

    link = link_to(stack, line := SlowLine(), kind)
    stack.callback(has_tripped.set)
    text = add_device(
        add_device(HEAD, LINKED, "door", "Door", "own"), LINKED, "m", cls, link
    ) + interlock("hall/m/field")
    site, lab = start(stack, tmp_path, env, text)
    good(lab, "hall/m/volts")
    wait_for_interlock(site)
    lab.set("hall/m/field", 5, wait="written")
    is_armed.set()
    until(is_in_step.is_set, "a step waits for the instrument")
    lab.set("hall/door/opened", 1)
    until(lambda: "tripped" in site.cli("interlocks"), "the interlock has tripped")
    line.values["QUENCH"] = quenches
    has_tripped.set()
    until(lambda: "HALT 1" in line.writes, "the stop arrives")
    assert line.writes[:3] == ["TARGET 5", "CLEANUP 1", "HALT 1"]


@pytest.mark.parametrize("kind", ["tcp", "serial"])
@pytest.mark.filterwarnings("ignore::labkeeper.SetpointWarning")
def test_declared_cleanup_follows_a_trip_within_the_first_step(stack, tmp_path, env, kind):
    is_in_step = threading.Event()
    has_tripped = threading.Event()

    class SlowLine(Line):
        def answer(self, sent):
            if sent.startswith(b"QUENCH?"):
                is_in_step.set()
                has_tripped.wait()
            return super().answer(sent)

    link = link_to(stack, line := SlowLine(), kind)
    stack.callback(has_tripped.set)
    text = add_device(HEAD, LINKED, "door", "Door", "own")
    text = add_device(text, LINKED, "m", "DeclaringMagnet", link) + interlock("hall/m/field")
    site, lab = start(stack, tmp_path, env, text)
    good(lab, "hall/m/volts")
    wait_for_interlock(site)

    lab.set("hall/m/field", 5, wait="committed")
    until(is_in_step.is_set, "the first step waits for the instrument")
    lab.set("hall/door/opened", 1)
    until(lambda: "tripped" in site.cli("interlocks"), "the interlock has tripped")
    has_tripped.set()

    until(lambda: "CLEANUP 1" in line.writes, "the cleanup arrives")
    lab.measure("hall/m/volts")
    assert [write for write in line.writes if write != "HALT 1"] == ["TARGET 5", "CLEANUP 1"]


def test_declared_cleanup_arrives_once_after_a_step_has_lost_the_link(stack, tmp_path, env):
    is_armed = threading.Event()

    class BreakingLine(Line):
        def answer(self, sent):
            if sent.startswith(b"QUENCH?") and is_armed.is_set():
                server.cut()
            return super().answer(sent)

    server = stack.enter_context(serving(BreakingLine))
    text = add_device(HEAD, LINKED, "m", "DeclaringMagnet", f"tcp://{server.address}")
    _, lab = start(stack, tmp_path, env, text)
    good(lab, "hall/m/volts")

    command = lab.set("hall/m/field", 5, wait="written")
    is_armed.set()
    with pytest.raises(labkeeper.VerifyFailed):
        command.wait(60, until="verified")

    lab.measure("hall/m/volts")
    assert server.twin.writes == ["TARGET 5", "CLEANUP 1"]


def test_long_setter_cleans_up_when_an_edit_gives_its_segment_a_new_epoch(stack, tmp_path, env):
    text = add_device(
        HEAD + "[segments.yard]\n", LINKED, "m", "Magnet", link_to(stack, line := Line(), "tcp")
    )
    with_hosted = functools.partial(
        add_device, text, LINKED, "hosted", "Door", f"host://127.0.0.1:{free_port()}"
    )
    site, lab = start(stack, tmp_path, env, with_hosted(segment="yard"))
    pid = good(lab, "hall/m/pid")
    lab.set("hall/m/field", 5, wait="written")
    site.apply(with_hosted(segment="hall"))
    good(lab, "hall/m/pid", lambda new: new != pid)
    assert line.writes[:2] == ["TARGET 5", "CLEANUP 1"]


def test_long_setter_cleans_up_when_the_epoch_changes_during_an_on_method(stack, tmp_path, env):
    is_in_method, has_new_epoch = threading.Event(), threading.Event()

    class SlowLine(Line):
        def answer(self, sent):
            if sent.startswith(b"LOOK?"):
                is_in_method.set()
                has_new_epoch.wait()
            return super().answer(sent)

    text = add_device(
        HEAD + "[segments.yard]\n",
        LINKED,
        "m",
        "WatchingMagnet",
        link_to(stack, line := SlowLine(), "tcp"),
    )
    stack.callback(has_new_epoch.set)
    text = add_device(text, LINKED, "door", "Door", "own", segment="yard")
    with_hosted = functools.partial(
        add_device, text, LINKED, "hosted", "Door", f"host://127.0.0.1:{free_port()}"
    )
    site, lab = start(stack, tmp_path, env, with_hosted(segment="yard"))
    pid = good(lab, "hall/m/pid")
    good(lab, "yard/door/opened")
    # The driver starts the setter itself, so no open command delays the end of the bus until it has
    # reconnected.
    lab.set("yard/door/opened", 1)
    until(lambda: line.writes, "the setter has started")
    lab.set("yard/door/opened", 2)
    until(is_in_method.is_set, "the method waits for the instrument")
    site.apply(with_hosted(segment="hall"))
    has_new_epoch.set()
    good(lab, "hall/m/pid", lambda new: new != pid)
    assert line.writes[:2] == ["TARGET 5", "CLEANUP 1"]


@pytest.mark.parametrize("kind", ["tcp", "serial"])
def test_history_has_the_value_that_close_pushes(stack, tmp_path, env, kind):
    text = add_device(
        HEAD + "[segments.yard]\n", LINKED, "s", "ClosingSupply", link_to(stack, Line(), kind)
    )
    with_hosted = functools.partial(
        add_device, text, LINKED, "hosted", "Door", f"host://127.0.0.1:{free_port()}"
    )
    site, lab = start(stack, tmp_path, env, with_hosted(segment="yard"))
    pid = good(lab, "hall/s/pid")
    site.apply(with_hosted(segment="hall"))
    good(lab, "hall/s/pid", lambda new: new != pid)
    until(
        lambda: "12345" in site.cli("history", "hall/s/last", "--json"), "the history has the value"
    )


def test_history_shows_that_a_device_is_not_read_while_a_slow_one_delays_the_stop(
    stack, tmp_path, env
):
    is_armed, is_in_poll, may_answer = threading.Event(), threading.Event(), threading.Event()

    class SlowLine(Line):
        def answer(self, sent):
            if sent.startswith(b"V?") and is_armed.is_set():
                is_in_poll.set()
                may_answer.wait()
                self.values["V"] = 1
            return super().answer(sent)

    text = add_device(
        HEAD + "[segments.yard]\n", LINKED, "slow", "Supply", link_to(stack, SlowLine(), "tcp")
    )
    stack.callback(may_answer.set)
    text = add_device(text, LINKED, "door", "Door", "own")
    with_hosted = functools.partial(
        add_device, text, LINKED, "hosted", "Door", f"host://127.0.0.1:{free_port()}"
    )
    site, lab = start(stack, tmp_path, env, with_hosted(segment="yard"))
    pid = good(lab, "hall/slow/pid")
    good(lab, "hall/door/opened")
    is_armed.set()
    until(is_in_poll.is_set, "a poll waits for the instrument")
    site.apply(with_hosted(segment="hall"))
    # A reading shortly before the stop's limit of 2 s extends the segment's recording, so no gap
    # covers the door's pause.
    time.sleep(1.8)
    may_answer.set()
    good(lab, "hall/slow/pid", lambda new: new != pid)
    until(
        lambda: "not_owned" in site.cli("history", "hall/door/opened", "--json"),
        "the history marks the pause",
    )


def test_blocking_setter_pauses_only_where_no_response_is_outstanding(stack, tmp_path):
    source = """
import time
from labkeeper.driver import Driver, action, tag
class Slow(Driver):
    @tag(stop="halt")
    def level(self) -> float:
        return float(self.link.ask("L?"))
    @level.write(timeout="1s")
    def write_level(self, value: float) -> None:
        self.link.tell("V?")
        time.sleep(0.01)
        self.link.tell(f"COPY {self.link.line()}")
        time.sleep(3000)
    @action
    def halt(self) -> None: ...
"""
    write_project(tmp_path / "pausing", [], {"pausing.py": source})
    line = Line(V=12)
    bench = stack.enter_context(
        Bench(tmp_path / "pausing", link=link_to(stack, line, "tcp"), timeout=20)
    )
    with pytest.raises(OSError, match="exceeded its timeout of 1s"):
        bench.write("level", 1)
    assert line.writes == ["COPY 12"]


def test_long_setter_cleans_up_once_a_broken_link_works_again(stack):
    bench = stack.enter_context(
        Bench(LINKED.folder, "Magnet", link=link_to(stack, line := Line(), "tcp"), timeout=20)
    )
    bench.open()
    bench._call(20, write={"tag": "field", "value": {"number": 1}})
    bench.cut()
    with pytest.raises(OSError, match=r"closed|Broken pipe"):
        bench.read("volts")
    assert "opened again" in bench.read("field_progress")
    bench.read("volts")
    assert line.writes == ["TARGET 1", "CLEANUP 1"]


def test_bench_names_open_timeout_when_open_hangs(tmp_path):
    source = (
        "import time\nfrom labkeeper.driver import *\nclass A(Driver):\n    open_timeout = '1ms'\n"
        "    x = Pushed(int)\n"
    )
    write_project(
        tmp_path / "hanging", [], {"hanging.py": source + "    def open(self): time.sleep(3000)\n"}
    )
    with (
        Bench(tmp_path / "hanging", link="own", timeout=600) as bench,
        pytest.raises(Crashed, match="open_timeout"),
    ):
        bench.open()


def test_long_setter_needs_a_timeout_and_a_stop_action():
    def define(timeout=None, **keys):
        class Stage(Driver):
            @tag(**keys)
            def x(self) -> float: ...

            @x.write(timeout=timeout)
            def write_x(self, value):
                yield

            @action
            def halt(self): ...

    define("1h", stop="halt")
    for timeout, keys, remedy in (
        (None, {}, "time limit"),
        ("1h", {}, "add stop="),
        ("2h", {"stop": "halt"}, "at most 1h"),
    ):
        with pytest.raises(TypeError, match=remedy):
            define(timeout, **keys)


def test_wrap_makes_a_waiting_setter_long(tmp_path, monkeypatch):
    (tmp_path / "coils.py").write_text("""
from time import sleep
from pymeasure.instruments import Instrument
class Coil(Instrument):
    def __init__(self, adapter):
        super().__init__(adapter, "coil")
    rate = Instrument.control("RATE?", "RATE %g", "The rate")
    def _wait(self, value):
        while self.field != value:
            sleep(0.01)
    def _set(self, value):
        self.write(f"FIELD {value}")
        self._wait(value)
    field = property(lambda self: float(self.ask("FIELD?")), _set)
class PausingCoil(Coil):
    def pause(self):
        self.write("PAUSE 1")
""")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    assert "a stop fails until" in " ".join(
        wrap("pymeasure:coils.Coil", tmp_path / "plain_coil", None, ["field"], [], {}, "")
    )
    notes = wrap(
        "pymeasure:coils.PausingCoil",
        tmp_path / "pausing_coil",
        None,
        ["field", "rate"],
        [],
        {},
        "",
    )
    assert [note for note in notes if "waits" in note] == [
        (
            "the setter of field waits for the instrument, so it may take 1h; check that pause() "
            "halts the instrument, because a stop calls it"
        )
    ]
    with (
        serving(Line) as server,
        Bench(tmp_path / "pausing_coil", link=server.address, timeout=20) as bench,
    ):
        bench.write("field", 2)
        bench.run("stop_field")
        assert (bench.read("field"), server.twin.writes) == (2, ["FIELD 2.0", "PAUSE 1"])
