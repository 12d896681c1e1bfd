"""A verified setpoint has arrived."""

from rig.device import Device, new_value
from rig.instrument import Fault
from rig.waiting import COMMIT_S

from .check import ONE_NODE, ONE_OWNER, SEPARATE_OWNERS, Steps, check


@check(ONE_OWNER)
def arrival(device: Device) -> None:
    """A move is verified when it has ended at its target, and not while it passes the target"""
    move = device.start_move()
    device.instrument.set(position=device.instrument.values["target"])
    device.await_polls()
    assert move.refresh().is_open, move
    device.instrument.end_move()
    move.expect("verified")


@check(SEPARATE_OWNERS)
def short_move(device: Device) -> Steps:
    """A move that ends before its target fails"""
    # Without this key, the failure comes only at the verification's timeout.
    device.keys["tags"]["target"]["done"] = "done"
    yield device.site.apply
    device.expect_ready()
    move = device.start_move()
    device.instrument.end_move(short_by=0.5)
    move.expect("verify_failed")


@check(ONE_NODE)
def ignored_write(device: Device) -> None:
    """A small value in a wide range fails if the device acknowledges and ignores it"""
    device.send("trim", 0).expect("verified")
    device.instrument.inject(trim=Fault.IGNORES)
    device.send("trim", 1e-7).expect("verify_failed")


@check(ONE_OWNER)
def refusal(device: Device) -> None:
    """A setpoint or an action that the device refuses is not a success"""
    device.instrument.inject(trim=Fault.REFUSES, pulse=Fault.REFUSES)
    action = device.send("pulse")
    action.expect("failed", "unknown")
    assert device.instrument.written("pulse", action.sent) == [1]
    device.send("trim", new_value(), deadline_s=COMMIT_S).expect(
        "failed", "verify_failed", "unknown", "expired"
    )
