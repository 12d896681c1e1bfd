"""Every change is recorded, or counted in a gap."""

import json
import threading
from typing import NamedTuple

from rig.device import Device, new_value
from rig.drivers import Lacks
from rig.waiting import expect

from .check import ONE_NODE, SEPARATE_OWNERS, Steps, check

# A flood is three times what the history can take at once. The queues of the servers hold all of
# it.
BURST, FLOOD = 50, 3_000
# All servers share one thread, so simultaneous floods would make their requests time out.
_flooding = threading.Lock()


class Recorded(NamedTuple):
    lost: int
    values: set[float | None]


def _recorded(device: Device, tag: str) -> Recorded:
    history = json.loads(device.site.must("history", device.path(tag), "--json"))
    counts = [
        gap["why"].removesuffix(" samples of this tag").split()[-1]
        for gap in history["gaps"]
        if gap["reason"] == "overload"
    ]
    values = {row["value"] for run in history["stretches"] for row in run["rows"]}
    return Recorded(sum(int(count) for count in counts if count.isdigit()), values)


def _pushed_tag(device: Device, variable: str) -> str:
    """Returns the tag that `_push` changes. The draft gets a monitor for it, or the tag itself for
    a Python driver.
    """
    if "monitor" in device.keys["tags"]["sensor"]:
        device.keys["tags"][variable]["monitor"] = True
    if not device.driver.link:
        return variable
    device.keys["tags"]["stream"] = {"type": "f64", "pushed": True}
    return "stream"


def _push(device: Device, tag: str, count: int) -> set[float]:
    """Pushes values without a pause, and returns them. They are negative, so they trip no
    interlock.
    """
    values = [-float(count + step) for step in range(count)]
    if device.driver.link:
        device.send("trim", count).expect("verified")
        device.send("burst").expect("written", "verified")
    else:
        with device.instrument.lock:
            for value in [*values, device.instrument.values[tag]]:
                device.instrument.set(**{tag: value})
    return set(values)


@check(ONE_NODE)
def single_reading(device: Device) -> None:
    """A value in a single response or update is in the history"""
    device.instrument.glitch("sensor", value := -0.5 - new_value())
    expect(
        f"the history has {value}",
        lambda: _recorded(device, "sensor"),
        lambda recorded: value in recorded.values,
    )


@check(SEPARATE_OWNERS, unless=Lacks.PUSHES)
def burst(device: Device) -> Steps:
    """Changes that arrive together are all in the history"""
    tag = _pushed_tag(device, "sensor")
    yield device.site.apply
    device.expect_ready()
    sent = _push(device, tag, BURST)
    expect(
        "no change is missing",
        lambda: sent - _recorded(device, tag).values,
        lambda missing: not missing,
    )


@check(ONE_NODE, unless=Lacks.PUSHES)
def flood(device: Device) -> Steps:
    """Changes that are too fast for the history are counted in a gap of their tag, and raise an
    alarm
    """
    tag = _pushed_tag(device, "counter")
    # A response can wait behind the whole flood.
    device.keys["timeout"] = "10s"
    yield device.site.apply
    device.expect_ready()
    with _flooding:
        sent = _push(device, tag, FLOOD)
        device.await_polls(1)
    recorded = expect(
        "each change is recorded or counted",
        lambda: _recorded(device, tag),
        lambda now: len(sent - now.values) <= now.lost,
    )
    # On a busy host, a server can be so slow that the history keeps everything.
    if recorded.lost:
        device.site.expect_alarm(f"system/samples-lost/{device.name}")
