"""Runs the quiet day against the program in LABKEEPER_BIN."""

import asyncio
import contextlib
import shutil
import sys
import tempfile
import time
import tomllib

from harness import ROOT, Site, on_free_ports, until
from running.nodes import TIMING
from running.receiver import Receiver

from .noise import SENSORS, NoisyLink
from .verdict import ALARM, failures
from .work import CHILLER, DEMO, put, work_for_a_day

LOGS = ROOT / "target/scenarios/quiet-day"
# The motor of the furnace's door stands for the operator's hand.
DOOR = """
[devices.furnace-1.tags.open_door]
register = "coil:1"
type = "bool"
access = "rw"
"""


def demo_text() -> str:
    text = on_free_ports((DEMO / "site.toml").read_text()) + DOOR
    # A busy host must not look like a silent device.
    return text.replace('timeout = "300ms"', 'timeout = "2s"')


def overheat(site: Site, receiver: Receiver) -> None:
    print("let the water get too warm", flush=True)
    earlier_count = len(receiver.pages)
    put(site, f"{CHILLER}/temperature_setpoint", 40)

    def is_sent() -> bool:
        return any(page.alarm == ALARM for page in receiver.pages[earlier_count:])

    # The verdict reports a missing alarm, together with all needless ones.
    with contextlib.suppress(AssertionError):
        until(is_sent, "the alarm is sent")


async def spend_day(site: Site) -> list[str]:
    receiver = Receiver(time.monotonic)
    await receiver.listen()
    text = site.text + (DEMO / "computed.toml").read_text()
    text += f'[notify.pager]\nwebhook = "{receiver.url}"\n'

    links = {}
    for device, sensor in SENSORS.items():
        address = tomllib.loads(text)["devices"][device]["address"]
        links[device] = NoisyLink(address, sensor)
        await links[device].listen()
        text = text.replace(address, f"127.0.0.1:{links[device].port}")

    chiller = links["chiller-1"]
    await asyncio.to_thread(site.apply, text)
    await asyncio.to_thread(until, lambda: chiller.readings, "the chiller is read")
    await asyncio.to_thread(work_for_a_day, site)

    # The jitter stays, so the temperature crosses its limit many times.
    chiller.has_glitches = False
    fault_time = time.monotonic()
    await asyncio.to_thread(overheat, site, receiver)

    return failures(receiver.pages, chiller.readings, fault_time)


def main() -> None:
    LOGS.mkdir(parents=True, exist_ok=True)

    with (
        tempfile.TemporaryDirectory() as directory,
        Site(directory, demo_text(), node_toml=TIMING) as site,
    ):
        try:
            found = asyncio.run(spend_day(site))
            (LOGS / "alarms.txt").write_text(site.cli("alarms", "journal"))
        finally:
            for node in site.nodes.values():
                shutil.copy(node.dir / "log", LOGS / f"{node.name}.log")

    if found:
        sys.exit("\n  ".join([f"FAILED, with logs in {LOGS}", *found]))
    print("The route has received the real fault in time, and nothing else.")


if __name__ == "__main__":
    main()
