"""Declares checks, and runs one for all drivers at once.

A check is a function of one `Device`, and runs in a thread for each driver. For a step that affects
the whole site, it yields a function. That function runs once, when all drivers have reached the
step or failed, and its result is the value of the `yield`.
"""

import traceback
from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Any

from rig.device import Device
from rig.drivers import DRIVERS, Lacks
from rig.site import Site
from rig.waiting import IS_FULL

Steps = Generator[Callable[[], Any], Any, None]
Body = Callable[[Device], Steps | None]


class Placement(Enum):
    """The number of nodes, and the owner of the PLC's segment. lab-a owns the instruments."""

    ONE_NODE = 1, "lab-a"
    ONE_OWNER = 3, "lab-a"
    SEPARATE_OWNERS = 3, "lab-b"


ONE_NODE, ONE_OWNER, SEPARATE_OWNERS = EVERYWHERE = tuple(Placement)
CLUSTERS = (ONE_OWNER, SEPARATE_OWNERS)


@dataclass(frozen=True)
class Check:
    body: Body
    placements: tuple[Placement, ...]
    unless: Lacks | None
    # Whether segments can still move after the check, so that no other check may use its site.
    ends_site: bool


def check(
    *quick: Placement,
    full: tuple[Placement, ...] = EVERYWHERE,
    unless: Lacks | None = None,
    ends_site: bool = False,
) -> Callable[[Body], Check]:
    """Declares a check, with its placements in a quick run and in a full one. Its docstring is its
    row in the manual.
    """
    return lambda body: Check(body, full if IS_FULL else quick, unless, ends_site)


def _steps(check: Check, device: Device) -> Steps:
    device.expect_ready()
    try:
        yield from check.body(device) or ()
    finally:
        for command in device.commands:
            command.cancel()


def _describe(error: Exception) -> str:
    frame = [
        frame
        for frame in traceback.extract_tb(error.__traceback__)
        if Path(frame.filename).parent == Path(__file__).parent
    ][-1]
    reason = (
        " ".join(str(error).splitlines()[:2]) if isinstance(error, AssertionError) else repr(error)
    )
    return f"{Path(frame.filename).name}:{frame.lineno}: {reason}"


def run(check: Check, site: Site) -> dict[str, str]:
    """Returns the reason for each driver that fails."""
    running = {
        driver.name: _steps(check, Device(site, driver))
        for driver in DRIVERS
        if check.unless not in driver.lacks
    }
    failures, result = {}, None
    with ThreadPoolExecutor(len(running)) as pool:
        while running:
            for name, future in {
                name: pool.submit(steps.send, result) for name, steps in running.items()
            }.items():
                try:
                    shared_step = future.result()
                except StopIteration:
                    del running[name]
                except Exception as error:
                    failures[name] = _describe(error)
                    del running[name]
            result = shared_step() if running else None
    return failures
