"""Deploys the heater of a `Computer` to its driver host, and checks that a site controls it."""

from rigging import good

POWER, PID = "hall/heater/power", "hall/heater/pid"


def deploy(pc, *options, status=0):
    return pc.run(
        "driver",
        "deploy",
        "heater",
        "--segment",
        "hall",
        "--link",
        f"host://{pc.address}",
        *options,
        status=status,
    )


def assert_controls(lab, pc, value):
    good(lab, POWER)
    assert lab.set(POWER, value, wait="verified").state == "verified"
    assert pc.writes()[-1] == value
