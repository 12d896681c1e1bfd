"""Runs all scenarios of a plan at once, on one site of three nodes."""

import asyncio
import copy
import multiprocessing
import time
from collections import defaultdict
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from pathlib import Path

from harness import Site, free_port, until
from plan import (
    BROKEN_ROUTE,
    DEVICE_CHANGES,
    EDITS,
    EPILOGUE,
    FULL_ROUTE,
    PAGER_ROUTE,
    ROUTE_FAULTS,
    SEGMENT_ROUTE,
    TEAM_ROUTE,
    WEEKDAYS,
    Event,
    Kind,
    Plan,
    site_text,
)
from record import Act, Outcome, Page, Record, SiteRecord
from rig.servers import modbus

from . import edits, requests
from .device import Device
from .nodes import TIMING, Nodes
from .receiver import Receiver

# Interlocks refuse commands until their first verdict, and the checks distrust a new connection.
WARM_UP_S = 3
# A little more than the checks' patience, so that the last events are judged too.
RUN_OUT_S = 8
# Collects the edits that are due at the same moment.
EDIT_BATCH_S = 0.2
# The other routes repeat or delay a notification, so its time says nothing about the device.
PROMPT_ROUTES = (FULL_ROUTE, TEAM_ROUTE, PAGER_ROUTE, SEGMENT_ROUTE)


def run(plan: Plan, directory: Path) -> dict[str, Record]:
    """Returns each device's record. The run has its own process, whose end frees all its ports."""
    # A plain fork would copy the locks that the threads of other sites hold.
    context = multiprocessing.get_context("forkserver")
    with ProcessPoolExecutor(max_workers=1, mp_context=context) as pool:
        return pool.submit(_run_here, plan, directory).result()


def _run_here(plan: Plan, directory: Path) -> dict[str, Record]:
    with Site(directory, "", node_toml=TIMING) as site:
        site.wait_for_sessions()
        loop = asyncio.new_event_loop()
        # Every scenario can be waiting for a response, and so can the nodes' events.
        loop.set_default_executor(ThreadPoolExecutor(len(plan.site["devices"]) + 1))
        return loop.run_until_complete(_Run(plan, site).perform())


class _Run:
    def __init__(self, plan: Plan, site: Site) -> None:
        self.plan = plan
        self.file = site.dir / "site.toml"
        self.tables = copy.deepcopy(plan.site)
        (self.home,) = {segment["home"] for segment in plan.site["segments"].values()}
        self.nodes = Nodes(site, self.home)
        self.origin = time.monotonic()
        self.devices: dict[str, Device] = {}
        self.acts: dict[str, list[Act]] = defaultdict(list)
        self.receiver = Receiver(self.clock)
        self.next_apply: asyncio.Task[str] | None = None
        self.apply_lock = asyncio.Lock()

    def clock(self) -> float:
        return time.monotonic() - self.origin

    async def perform(self) -> dict[str, Record]:
        first_weekday = _weekday()
        await self.listen()
        await asyncio.to_thread(self.commission)

        start = self.clock() + WARM_UP_S
        await asyncio.gather(*(self.play(device, start) for device in ("", *self.devices)))
        await asyncio.sleep(RUN_OUT_S)
        records = {device: self.record(device) for device in self.devices}

        for event in self.plan.events:
            if event.kind in EPILOGUE:
                await self.act_and_note(event)
                await asyncio.sleep(event.lasts_s)

        weekdays = {first_weekday, _weekday()}
        whole = SiteRecord(self.acts[""], self.receiver.pages, self.clock(), weekdays)
        records[min(records)].whole = whole
        return records

    async def listen(self) -> None:
        await self.receiver.listen()
        for route in self.tables["notify"].values():
            route["webhook"] = self.receiver.url

        for name, keys in self.tables["devices"].items():
            port = free_port()
            keys["address"] = f"127.0.0.1:{port}"
            self.devices[name] = Device(name, keys.get("fence") == "single_connection", self.clock)
            await modbus.serve_tcp(self.devices[name], port, self.file.parent)

    def commission(self) -> None:
        self.file.write_text(site_text(self.tables))
        self.nodes.cli("site", "apply", self.file)
        self.nodes.wait_for_owners({self.home})
        until(lambda: all(device.log for device in self.devices.values()), "all devices are read")

        for name, keys in self.tables["devices"].items():
            if keys.get("exclusive"):
                options = ("--as", requests.ACTOR, "--reason", "scenario")
                self.nodes.cli("control", "take", f"device/{name}", *options)

    async def play(self, device: str, start: float) -> None:
        """Performs a scenario's events in order. A slow response delays those after it."""
        for event in self.plan.events:
            if event.device != device or event.kind in EPILOGUE:
                continue

            await asyncio.sleep(start + event.at_s - self.clock())
            await self.act_and_note(event)

    async def act_and_note(self, event: Event) -> None:
        sent = self.clock()
        outcome, answer = await self.act(event)
        self.acts[event.device].append(Act(sent, self.clock(), event, outcome, answer))

    async def act(self, event: Event) -> tuple[Outcome, str]:
        if not event.device:
            return Outcome.ACCEPTED, await asyncio.to_thread(self.act_on_site, event)

        if event.kind in DEVICE_CHANGES:
            self.devices[event.device].change(event)
            return Outcome.ACCEPTED, ""

        if event.kind in EDITS:
            edits.edit(self.tables, event)
            self.next_apply = self.next_apply or asyncio.create_task(self.apply())
            lines = (await self.next_apply).splitlines()
            return Outcome.ACCEPTED, "\n".join(line for line in lines if event.device in line)

        port = self.nodes.entry.http_port
        tables = self.tables | {"interlocks": dict(self.tables["interlocks"])}
        return await asyncio.to_thread(requests.send, port, tables, event)

    def act_on_site(self, event: Event) -> str:
        if event.kind == Kind.DOCTOR:
            return self.nodes.diagnose()

        if event.kind == Kind.CUT_UPLINK:
            self.receiver.cut_off_pid = self.nodes.leader_pid()
        elif event.kind == Kind.BREAK_ROUTE:
            self.receiver.refusals[BROKEN_ROUTE] = int(event.value)
        elif event.kind in EPILOGUE:
            self.nodes.harm(event)
        else:
            self.nodes.perform(event)
        return ""

    async def apply(self) -> str:
        """Applies the edits so far, and returns the plan that `site apply` prints."""
        await asyncio.sleep(EDIT_BATCH_S)
        async with self.apply_lock:
            self.next_apply = None
            self.file.write_text(site_text(self.tables))
            return await asyncio.to_thread(self.nodes.cli, "site", "apply", self.file)

    def record(self, device: str) -> Record:
        # The fault of a route excuses nothing at a device or at another route.
        shared = [act for act in self.acts[""] if act.event.kind not in ROUTE_FAULTS]
        acts = sorted(self.acts[device] + shared, key=lambda act: act.time)
        pages = [page for page in self.receiver.pages if _concerns(page, device)]
        return Record(self.plan.only(device).site, list(self.devices[device].log), acts, pages)


def _concerns(page: Page, device: str) -> bool:
    if page.route not in PROMPT_ROUTES:
        return f"/{device}/sensor/" in page.alarm
    return device in page.alarm or "/outage/" in page.alarm


def _weekday() -> str:
    return WEEKDAYS[time.gmtime().tm_wday]
