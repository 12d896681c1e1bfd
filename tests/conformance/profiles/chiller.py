"""The chiller of `labkeeper sim`, which is this profile's instrument."""

from rig.waiting import expect

from .bench import Device
from .emulator import Simulator
from .subject import Subject


class Chiller(Simulator):
    profile = "sim-chiller"


SUBJECT = Subject("sim-chiller", Chiller, readings={})


@SUBJECT.check()
def setpoint_and_trip(device: Device, model: Chiller) -> None:
    for tag in SUBJECT.keys["tags"]:
        device.expect_quality(tag, "good")

    device.set("temperature_setpoint", 12)
    device.send("temperature_setpoint", 41).expect("rejected")
    expect("the water flows", lambda: device.reading("flow"), lambda flow: flow.value > 3)

    device.trip()
    device.expect_readings(run=False)
    expect(
        "the pump has stopped",
        lambda: device.reading("flow"),
        lambda flow: flow.value < 1,
    )
