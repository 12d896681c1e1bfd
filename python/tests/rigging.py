"""Helpers for the driver tests and benchmark: the CLI tools, the rig's site configuration, and a
process with a test-controlled lease.
"""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from harness import PROGRAM, until

from labkeeper._rpc._wire import pb
from labkeeper.driver import Driver, Twin
from labkeeper.driver._code import Code
from labkeeper.driver._execution._process import Process
from labkeeper.driver._site_file import tags, update_site
from labkeeper.driver._twin import TwinServer

RIG = Code(Path(__file__).parent / "rig")
LINKED = Code(Path(__file__).parent / "linked")
HEAD = '[site]\nname = "Rig"\nfailback = "off"\n[segments.hall]\n'


def tool(*arguments, status=0, **env):
    """Runs `labkeeper driver`, and returns its output."""
    env = os.environ | {"LABKEEPER_PYTHON": sys.executable} | env
    result = subprocess.run(
        [PROGRAM, "driver", *map(str, arguments)], env=env, capture_output=True, text=True
    )
    assert result.returncode == status, result.stdout + result.stderr
    return result.stdout + result.stderr


def add_device(text, code, name, cls, link, /, **more):
    """Returns the site.toml `text` with one more Python device."""
    keys = {
        "segment": "hall",
        "driver": "python",
        "code": code.title,
        "digest": code.digest(),
        "class": cls,
        "link": link,
    }
    return update_site(
        text, name, keys | {"poll": "100ms", "timeout": "20s"} | more, tags(code.load(cls))
    )[0]


def site_toml(head=HEAD, **devices):
    """Returns a site.toml whose devices are given as (class, link) or (class, link, more keys)."""
    for name, (cls, link, *more) in devices.items():
        head = add_device(head, RIG, name, cls, link, **dict(*more))
    return head


def recorder():
    return contextlib.closing(TwinServer(RIG.load("Valve")))


@contextlib.contextmanager
def running(*command, **more):
    """Starts a process that ends with the test. It gets every signal, even if the tests run under
    `nohup` or as a background job.
    """
    wrappers = [
        shutil.which("setpriv"),
        "--pdeathsig",
        "KILL",
        shutil.which("env"),
        "--default-signal",
    ]
    with subprocess.Popen([*wrappers, *map(str, command)], **more) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def hosted(instrument, state):
    """Runs `driver host` for the valve, and yields its link."""
    arguments = [
        RIG.folder,
        "--class",
        "Valve",
        "--listen",
        "127.0.0.1:0",
        "--state",
        state,
        "--set",
        f"cable={instrument.address}",
    ]
    with running(
        sys.executable,
        "-m",
        "labkeeper.driver",
        "host",
        *arguments,
        stdout=subprocess.PIPE,
        text=True,
    ) as host:
        yield host.stdout.readline().split()[-1]


def good(lab, tag, holds=lambda _: True):
    """Returns the tag's first good value for which `holds` is true."""
    return seen(lab, tag, lambda reading: reading.is_good and holds(reading.value)).value


def seen(lab, tag, holds):
    readings = {}

    def has_expected_reading():
        readings.update(lab.read_all("**"))
        return tag in readings and holds(readings[tag])

    try:
        until(has_expected_reading, f"{tag} has the expected reading")
    except AssertionError as error:
        error.add_note("\n".join(f"{reading} {reading.why}" for reading in readings.values()))
        raise
    return readings[tag]


def state_of(pid):
    """Returns the kernel's process state: T is stopped, and Z has exited."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0]
    except OSError:
        return "Z"


def boot_ns(ahead=0.0):
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME) + int(ahead * 1e9)


class Leased(Process):
    """An open valve process with its own link. The test acts as a frozen node, so only the lease
    timer kills the process.
    """

    def __init__(self, instrument, has_timer=True):
        super().__init__(RIG)
        self.has_timer, self.responses = (
            has_timer,
            (message for message in self.messages() if not message.HasField("push")),
        )
        self.lease(120)
        self.ask(
            hello={
                "protocol": 1,
                "class_name": "Valve",
                "link": "own",
                "settings": {"cable": {"text": instrument.address}},
            }
        )
        assert self.ask(open=True).HasField("done")

    def lease(self, seconds):
        self.send(pb.ToDriver(lease={"until": boot_ns(seconds) if self.has_timer else 0}))

    def ask(self, **request):
        self.send(pb.ToDriver(**request))
        return next(self.responses)

    def do(self, what, **more):
        self.send(pb.ToDriver(run={"tag": "do", "value": {"text": what}}, **more))

    def close(self):
        self.kill()
        list(self.responses)


def writes_late(has_timer, lease):
    """Returns whether a write arrives from a process that is stopped between its check and its
    send, and resumed after its lease.
    """
    with recorder() as instrument, contextlib.closing(Leased(instrument, has_timer)) as process:
        process.lease(lease)
        end = boot_ns(lease)
        process.do("late", begin_by=end)
        until(lambda: state_of(process.pid) == "T", "it has stopped after its check")
        until(lambda: boot_ns(-0.05) > end, "its lease has expired")
        os.kill(process.pid, signal.SIGCONT)
        next(process.responses)
        process.kill()
        until(lambda: not instrument._connections, "the instrument has received everything")
        return "late" in instrument.twin.received


class SourceMeter(Twin):
    """The commands of a Keithley 2400 with a load of 1 kOhm, and a binary trace."""

    volts, is_on = 0.0, 0

    def answer(self, sent):
        match sent.split():
            case [b":SOURCE:VOLTAGE", value]:
                self.volts = float(value)
            case [b"OUTPUT", value]:
                self.is_on = int(value)
            case [b":SOURCE:VOLTAGE?"]:
                return b"%E\n" % self.volts
            case [b"OUTPUT?"]:
                return b"%d\n" % self.is_on
            case [b":MEASURE:CURRENT?"]:
                return b"%E,%E,1E3,0,0\n" % (self.volts, self.volts / 1000)
            case [b"CURVE?"]:
                return b"#13\x01\n\x03\n"
        return b""


def serving(twin):
    return contextlib.closing(TwinServer(type("Instrument", (Driver,), {"twin": twin})))
