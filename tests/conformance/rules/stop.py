"""A stop ends the motion."""

from rig.device import Device, new_value
from rig.drivers import Lacks
from rig.instrument import Fault
from rig.waiting import COMMIT_S

import labkeeper

from .check import ONE_NODE, ONE_OWNER, SEPARATE_OWNERS, check


@check(ONE_OWNER)
def command_line(device: Device) -> None:
    """`labkeeper stop` stops a move, and cancels its command"""
    move = device.start_move()
    device.site.must("stop", device.path("target"))
    assert device.instrument.values["done"]
    move.expect("cancelled")


@check(ONE_OWNER)
def ramp(device: Device) -> None:
    """A stop from Python ends a ramp, and no step follows"""
    command = device.send("target", 1e6, rampPerS=5)
    device.expect_write("target", command.sent, count=2)
    with labkeeper.connect(device.site.entry.grpc, actor="ann", timeout=60) as lab:
        lab.stop(device.path("target"))
    device.await_polls()
    writes = [write.name for write in device.instrument.writes if write.time > command.sent]
    assert "halt" in writes and "target" not in writes[writes.index("halt") :], writes


@check(ONE_NODE, unless=Lacks.BUSY)
def retries(device: Device) -> None:
    """The stop action overtakes and cancels the retries of a setpoint"""
    device.start_move()
    device.instrument.inject(target=Fault.BUSY)
    retried = device.send("target", new_value(), deadline_s=600)
    device.expect_write("target", retried.sent, count=2)
    device.send("halt")
    device.expect_state(done=1)
    device.instrument.inject(target=Fault.SLOW)
    retried.expect("cancelled")
    device.await_polls()
    assert device.instrument.values["done"]


@check(ONE_NODE, unless=Lacks.CODE)
def long_setter(device: Device) -> None:
    """A stop and a tripped interlock each end a long setter, and polls continue while it runs"""
    for end in (lambda: device.send("halt").outcome(), device.trip):
        command = device.send("creep", new_value())
        device.expect_write("creep", command.sent, count=2)
        device.await_polls(1)
        end()
        assert command.outcome() != "verified"
        device.expect_write("halt", command.sent)
        device.await_polls(2)
        writes = [write.name for write in device.instrument.writes if write.time > command.sent]
        assert "creep" not in writes[writes.index("halt") :], writes


@check(SEPARATE_OWNERS)
def interlock(device: Device) -> None:
    """A tripped interlock stops a move"""
    move = device.start_move()
    device.trip()
    device.expect_state(done=1)
    assert move.outcome() != "verified"


@check(ONE_NODE)
def ignored_stop(device: Device) -> None:
    """The stop fails if the device keeps moving"""
    move = device.start_move()
    device.instrument.inject(halt=Fault.IGNORES)
    result = device.site.cli("stop", device.path("target"), timeout_s=COMMIT_S)
    assert result.returncode != 0, result.stdout
    device.expect_write("halt", move.sent)
