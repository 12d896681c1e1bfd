"""A site whose device is polled so rarely that only a requested read can show a new value."""

from harness import until

import labkeeper

DEVICE = """
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "10min"
simulate = "bank"
tags.level = { register = "holding:0", type = "u16", access = "rw", verify = { readback = "output", tolerance = 0, timeout = "2s" } }
tags.output = { register = "input:0", type = "u16", deadband = 1000 }
tags.monitor = { register = "input:0", type = "u16" }
tags.blind = { register = "holding:1", type = "u16", access = "w" }
"""  # noqa: E501
SITE = (
    '[site]\nname = "Sweep"\nfailback = "off"\n[segments.hall]\n[devices.psu]\n'
    f'timeout = "20s"{DEVICE}'
)
LEVEL, OUTPUT, MONITOR = "hall/psu/level", "hall/psu/output", "hall/psu/monitor"


def connect(endpoints):
    lab = labkeeper.connect(endpoints, timeout=60)
    until(
        lambda: [reading.is_good for reading in lab.get("hall/*/monitor").values()].count(True),
        "the device is read",
    )
    return lab


def good_value(reading):
    assert reading.is_good, f"{reading} {reading.why}"
    return reading.value
