"""When the cleanup that a long setter declares is called, and which sends pass the write guard. The
first tests play the node, so that they can refuse at an exact send.
"""

import ast
import signal
import time
from pathlib import Path
from types import SimpleNamespace

import pytest
from adapters import Line
from harness import until
from rigging import serving

import labkeeper
from labkeeper.driver import DeviceError, Driver, Link, WriteRefused, action, tag
from labkeeper.driver._authoring._check import check
from labkeeper.driver._authoring._new import write_project
from labkeeper.driver._execution._blocking import replace_sleep
from labkeeper.driver._execution._cleanups import CALLS_MAX
from labkeeper.driver._execution._guard import Guard
from labkeeper.driver._execution._interrupts import Interrupts
from labkeeper.driver._execution._long_setters import LongSetters
from labkeeper.driver.bench import Bench


class NodeAndLink(Link):
    """The line TRIP trips the interlock, and BLOCK refuses everything until `is_blocked` is reset.
    CUT breaks the connection, which then loses each line without an error.
    """

    def __init__(self):
        super().__init__()
        self.sent = []
        self.is_blocked = False
        self.is_cut = False

    def _send(self, data, *, afresh):
        if self.is_cut:
            return

        line = data.decode().strip()
        self.sent.append(line)
        self.is_blocked = line == "BLOCK"
        self.is_cut = line == "CUT"
        if self.is_cut:
            raise ConnectionError("the cable is pulled")

    def permission(self, ask):
        is_field = ask["write"] and ask["write"]["tag"] == "field"
        is_refused = self.is_blocked or (is_field and "TRIP" in self.sent)
        return SimpleNamespace(refusal="refused" if is_refused else "", valid_ns=10**18)


def hold(self):
    self.link.tell("HOLD")


def ramp(self, value):
    self.link.tell(f"RAMP {value}")
    yield


def blocking_ramp(self, value):
    self.link.tell(f"RAMP {value}")
    time.sleep(3000)


def magnet_class(setter, cleanup, timeout="1min"):
    class Magnet(Driver):
        @tag(stop="halt")
        def field(self) -> float: ...

        write_field = field.write(timeout=timeout, cleanup="make_safe")(setter)
        make_safe = cleanup

        @action
        def halt(self):
            self.link.tell("HALT")

    return Magnet


@pytest.fixture
def magnet_with(monkeypatch):
    """Returns a guarded driver with a long setter and its cleanup, and the object that runs it."""
    monkeypatch.setattr(Link, "_before_send", vars(Link)["_before_send"])
    monkeypatch.setattr(time, "sleep", time.sleep)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    replace_sleep()

    def magnet_with(setter, cleanup=hold, timeout="1min"):
        cls = magnet_class(setter, cleanup, timeout)
        link = NodeAndLink()
        guard = Guard(link.permission, "serial")
        setters = LongSetters(cls, guard, Interrupts(), lambda: None, print)
        guard.install(cls)

        magnet = cls()
        vars(magnet).update(link=link, _long_setters=setters)
        return magnet, setters

    return magnet_with


def resume(magnet, setters):
    until(setters.is_due, "a step or a cleanup is due")
    setters.resume(magnet)


@pytest.mark.parametrize("setter", [ramp, blocking_ramp])
def test_cleanup_runs_once_before_a_new_value_and_before_the_stop_action(magnet_with, setter):
    magnet, setters = magnet_with(setter)
    magnet.write_field(1)
    magnet.write_field(2)
    magnet.halt()
    magnet.halt()
    setters.end_all("closed")
    assert magnet.link.sent == ["RAMP 1", "HOLD", "RAMP 2", "HOLD", "HALT", "HALT"]


def test_cleanup_does_not_follow_a_setter_that_has_returned(magnet_with):
    magnet, setters = magnet_with(ramp)
    magnet.write_field(1)
    resume(magnet, setters)
    magnet.halt()
    assert magnet.link.sent == ["RAMP 1", "HALT"]


def test_cleanup_follows_the_timeout(magnet_with):
    magnet, setters = magnet_with(blocking_ramp, timeout="1ms")
    magnet.write_field(1)
    resume(magnet, setters)
    assert magnet.link.sent == ["RAMP 1", "HOLD"]


@pytest.mark.parametrize("error", [ValueError, DeviceError])
def test_cleanup_does_not_follow_a_value_that_is_refused_before_any_send(magnet_with, error):
    def setter(self, value):
        if value > 9:
            raise error("too high")
        self.link.tell("RAMP")

    magnet, setters = magnet_with(setter)
    magnet.write_field(1)
    with pytest.raises(error):
        magnet.write_field(10)
    assert magnet.link.sent == ["RAMP"]
    assert not setters.is_running


def test_only_the_declared_cleanup_sends_after_a_trip_within_a_step(magnet_with):
    def setter(self, value):
        try:
            self.link.tell("TRIP")
        finally:
            self.link.tell("TARGET")

    magnet, _ = magnet_with(setter)
    with pytest.raises(WriteRefused):
        magnet.write_field(1)
    assert magnet.link.sent == ["TRIP", "HOLD"]


def test_cleanup_follows_a_bug_in_a_later_step_and_a_failed_finally_block(magnet_with):
    def setter(self, value):
        try:
            yield from ramp(self, value)
        finally:
            raise RuntimeError("a bug")

    magnet, setters = magnet_with(setter)
    magnet.write_field(1)
    with pytest.raises(DeviceError, match="a bug"):
        resume(magnet, setters)
    assert magnet.link.sent == ["RAMP 1", "HOLD"]

    magnet.write_field(2)
    magnet.halt()
    assert magnet.link.sent[2:] == ["RAMP 2", "HOLD", "HALT"]


def test_cleanup_waits_for_the_next_request_if_the_node_refuses_every_send(magnet_with):
    calls = []

    def setter(self, value):
        self.link.tell("BLOCK")
        self.link.tell("TARGET")

    def cleanup(self):
        calls.append(self)
        hold(self)

    magnet, setters = magnet_with(setter, cleanup)
    with pytest.raises(WriteRefused):
        magnet.write_field(1)
    assert not calls

    magnet.link.is_blocked = False
    resume(magnet, setters)
    assert magnet.link.sent == ["BLOCK", "HOLD"]
    assert len(calls) == 1 and not setters.is_running


def test_cleanup_waits_for_the_new_connection_after_a_step_has_lost_the_link(magnet_with):
    magnet, setters = magnet_with(lambda self, value: self.link.tell("CUT"))
    with pytest.raises(ConnectionError):
        magnet.write_field(1)

    magnet.link.is_cut = False
    setters.end_all("opened again")
    setters.end_all("opened again")
    assert magnet.link.sent == ["CUT", "HOLD"]


def test_cleanup_that_keeps_losing_the_link_is_given_up_and_does_not_block_the_stop(magnet_with):
    def cleanup(self):
        hold(self)
        raise TimeoutError("no response")

    magnet, setters = magnet_with(ramp, cleanup)
    magnet.write_field(1)
    magnet.halt()
    assert magnet.link.sent == ["RAMP 1", "HOLD", "HALT"]

    for _ in range(CALLS_MAX - 1):
        # The node must see the error, so that it opens the link again.
        with pytest.raises(TimeoutError):
            resume(magnet, setters)
    assert not setters.is_running
    assert setters.progress("field").endswith("stopped; its cleanup has failed: no response")


def test_progress_shows_a_failed_cleanup_until_a_later_call_succeeds(magnet_with):
    errors = [TimeoutError("no response")]

    def cleanup(self):
        if errors:
            raise errors.pop()

    magnet, setters = magnet_with(ramp, cleanup)
    magnet.write_field(1)
    magnet.halt()
    assert setters.progress("field").endswith("no response")

    resume(magnet, setters)
    assert setters.progress("field").endswith("it was stopped")


def test_cleanup_that_is_still_owed_does_not_halt_the_next_move(magnet_with):
    def cleanup(self):
        hold(self)
        raise TimeoutError

    magnet, setters = magnet_with(ramp, cleanup)
    magnet.write_field(1)
    magnet.write_field(2)
    resume(magnet, setters)
    assert magnet.link.sent == ["RAMP 1", "HOLD", "RAMP 2"]
    assert not setters.is_running


def test_cleanup_may_call_the_stop_action(magnet_with):
    magnet, setters = magnet_with(ramp, lambda self: self.halt())
    magnet.write_field(1)
    setters.end_all("closed")
    assert magnet.link.sent == ["RAMP 1", "HALT"]


@pytest.mark.parametrize("cleanup", [None, ramp, lambda self: (yield), action(hold)])
def test_cleanup_must_be_a_plain_method(cleanup):
    with pytest.raises(TypeError, match="plain method without parameters"):
        magnet_class(ramp, cleanup)


def test_only_a_long_setter_has_a_cleanup():
    with pytest.raises(TypeError, match="cleanup is for a long setter"):
        magnet_class(lambda self, value: None, hold, timeout=None)


STAGE = """
import sys
from labkeeper.driver import Driver, Twin, action, tag

class Stage(Driver):
    class twin(Twin):
        x = b"0"

        def answer(self, sent):
            if sent.startswith(b"X "):
                self.x = sent.split()[1]
            return self.x + b"\\n" if b"?" in sent else b""

    @tag(stop="halt")
    def x(self) -> float:
        return float(self.link.ask("X?"))

    @x.write(timeout="1min"{declaration})
    def write_x(self, value):
        self.link.tell(f"X {{value:g}}")
        yield
        self.x()

    def hold(self):
        {cleanup}

    @action
    def halt(self): ...

    @tag
    def has_inference(self) -> bool:
        return "labkeeper._inference" in sys.modules
"""


def stage(folder, declaration=', cleanup="hold"', cleanup='self.link.tell("HOLD 1")'):
    source = STAGE.format(declaration=declaration, cleanup=cleanup)
    write_project(folder, [], {f"{folder.name}.py": source})
    return folder


def test_bench_opens_the_link_again_for_the_cleanup(tmp_path):
    class Hanging(Line):
        def answer(self, sent):
            if sent.startswith(b"X?"):
                server.cut()
            return super().answer(sent)

    with (
        serving(Hanging) as server,
        Bench(stage(tmp_path / "cut_stage"), link=server.address, timeout=20) as bench,
    ):
        with pytest.raises(OSError):
            bench.write("x", 1)
        until(lambda: server.twin.writes == ["X 1", "HOLD 1"], "the cleanup arrives")
        assert not bench.read("has_inference")


def test_setter_without_a_declared_cleanup_loads_the_inference(tmp_path):
    with Bench(stage(tmp_path / "released_stage", declaration=""), timeout=20) as bench:
        bench.write("x", 1)
        assert bench.read("has_inference")


@pytest.mark.parametrize(
    ("name", "cleanup", "line"),
    [
        ("good_stage", "pass", "ok      clean up x: done after a stop"),
        ("bad_stage", "self.lnk", "FAILED  clean up x: 'Stage' object has no attribute 'lnk'"),
    ],
)
def test_check_calls_the_cleanup(tmp_path, capsys, monkeypatch, name, cleanup, line):
    monkeypatch.setattr("labkeeper.driver._authoring._check._check_recovery", lambda *_: "")
    with Bench(stage(tmp_path / name, cleanup=cleanup), timeout=20) as bench:
        check(bench, may_write=False, is_own=False)
    assert line in capsys.readouterr().out


def test_only_released_code_imports_the_inference():
    package = Path(labkeeper.__file__).parent
    importers = set()
    for file in package.rglob("*.py"):
        for node in ast.walk(ast.parse(file.read_text("utf-8"))):
            if isinstance(node, ast.Import | ast.ImportFrom) and "_inference" in ast.unparse(node):
                importers.add(file.relative_to(package).as_posix())

    assert importers == {"program.py", "driver/_execution/_cleanups.py"}, (
        "new code declares what it means; only a Program and an undeclared cleanup are inferred"
    )
