"""Runs all scenarios of a plan at once, on one site of three nodes."""

import asyncio
import copy
import multiprocessing
import re
import time
from collections import defaultdict
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from datetime import datetime
from http import HTTPStatus
from pathlib import Path
from zoneinfo import ZoneInfo

from harness import Site, free_port, until
from plan import (
    BROKEN_ROUTE,
    DEVICE_CHANGES,
    EDITS,
    EPILOGUE,
    FULL_ROUTE,
    GAUGE,
    HOLDER,
    MAGNET,
    PAGER_ROUTE,
    PROGRAM,
    REMOTE_ROUTE,
    ROUTE_FAULTS,
    RUN_VARIABLES,
    SEGMENT_ROUTE,
    SEGMENTS,
    TEAM_ROUTE,
    WEEKDAYS,
    Event,
    Kind,
    Plan,
    device_name,
    role_of,
    scenario_of,
    site_text,
)
from record import Act, Outcome, Page, Placement, Record, RunRecord, SiteRecord
from rig.servers import modbus

from . import edits, python_devices, requests
from .device import Device
from .equipment import Bench, add_profiles
from .nodes import STATUS_INTERVAL_S, TIMING, Nodes
from .receiver import Receiver
from .removal import Remover, holder_keys
from .run_operator import RunOperator

# Commands wait for an interlock's first verdict, and the checks distrust a new connection.
WARM_UP_S = 3
# A little more than the checks' patience, so that the last events are judged too.
RUN_OUT_S = 8
# The time within which an idle segment must return to its home node.
RETURN_S = 15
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
    has_python = any(keys.get("driver") == "python" for keys in plan.site["devices"].values())
    env = python_devices.install(directory) if has_python else {}
    with Site(directory, "", node_toml=TIMING, env=env) as site:
        site.wait_for_sessions()
        loop = asyncio.new_event_loop()
        # Every scenario can be waiting for a response, and so can the nodes' events and the status.
        loop.set_default_executor(ThreadPoolExecutor(len(plan.site["devices"]) + 2))
        return loop.run_until_complete(_Run(plan, site).perform())


class _Run:
    def __init__(self, plan: Plan, site: Site) -> None:
        self.plan = plan
        self.file = site.dir / "site.toml"
        self.tables = copy.deepcopy(plan.site)
        self.homes = {name: keys["home"] for name, keys in plan.site["segments"].items()}
        self.home = self.homes[SEGMENTS[0]]
        self.nodes = Nodes(site, self.home)
        self.origin = time.monotonic()
        self.devices: dict[str, Device] = {}
        self.benches: dict[str, Bench] = {}
        self.acts: dict[str, list[Act]] = defaultdict(list)
        self.receiver = Receiver(self.clock)
        self.next_apply: asyncio.Task[str] | None = None
        self.apply_lock = asyncio.Lock()
        self.site_check = ""
        self.configured = 0.0
        self.placements: list[Placement] = []

    def clock(self) -> float:
        return time.monotonic() - self.origin

    async def perform(self) -> dict[str, Record]:
        zone = self.plan.site["site"].get("timezone", "UTC")
        first_weekday = _weekday(zone)
        await self.listen()
        await asyncio.to_thread(self.commission)

        start = self.clock() + WARM_UP_S
        records = await self.play_scenarios(start)

        for event in self.plan.events:
            if event.kind == Kind.REMOVE_PROGRAM:
                await self.play_removal(event, records[scenario_of(event.device)].run)

        for event in self.plan.events:
            if event.kind in EPILOGUE:
                await self.act_and_note(event)
                await asyncio.sleep(event.lasts_s)

        weekdays = {first_weekday, _weekday(zone)}
        whole = SiteRecord(self.acts[""], self.receiver.pages, self.clock(), weekdays)
        records[min(records)].whole = whole
        return records

    async def play_scenarios(self, start: float) -> dict[str, Record]:
        async with asyncio.TaskGroup() as tasks:
            watch = tasks.create_task(self.watch_segments(start))
            runs = {
                scenario_of(event.device): tasks.create_task(self.play_run(event, start))
                for event in self.plan.events
                if event.kind == Kind.START_RUN
            }

            await asyncio.gather(
                *(self.play(device, start) for device in ("", *self.devices) if self.plays(device)),
                *(bench.play(start, self.nodes.entry.http_port) for bench in self.benches.values()),
            )
            await asyncio.sleep(RUN_OUT_S)
            others = [name for name in self.devices if scenario_of(name) not in runs]
            records = {name: self.record(name) for name in others}
            await self.add_equipment(records)

            # No segment returns before the last run has ended.
            if runs:
                await asyncio.wait(runs.values())
                await asyncio.sleep(RETURN_S)

            for name, task in runs.items():
                records[name] = self.record_with_run(name, task.result())
            watch.cancel()

        return records

    def plays(self, device: str) -> bool:
        """A bench plays the events of its own devices."""
        return device not in self.benches

    async def add_equipment(self, records: dict[str, Record]) -> None:
        # The look-ups take time, so all evidence is copied before them.
        truths = {name: bench.record(self.site_check) for name, bench in self.benches.items()}

        for name, bench in self.benches.items():
            record = records[name]
            record.site["devices"] = {name: record.site["devices"][name]}
            record.acts = sorted(record.acts + bench.acts, key=lambda act: act.time)
            record.equipment = truths[name]

            port = self.nodes.entry.http_port
            record.equipment.replies = await asyncio.to_thread(bench.operator.replies, port)

    async def play_run(self, event: Event, start: float) -> RunRecord:
        name = scenario_of(event.device)
        tables = self.plan.site["devices"]
        devices = {role: tables[device_name(name, role)] for role in (MAGNET, GAUGE, PROGRAM)}
        run = RunRecord(devices, self.site_check)
        user = RunOperator(name, run, self.devices[name], self.nodes, self.receiver, self.origin)

        await asyncio.sleep(start + event.at_s - self.clock())
        await asyncio.to_thread(user.attend)
        return run

    async def play_removal(self, event: Event, run: RunRecord | None) -> None:
        """The scenarios are already recorded, so the removal cannot disturb their checks."""
        assert run
        name = scenario_of(event.device)
        remover = Remover(self.tables, self.file, self.nodes, self.clock)
        keys = holder_keys(run, event.lasts_s)

        run.removal = await asyncio.to_thread(
            remover.perform, device_name(name, HOLDER), keys, self.devices[name]
        )

    async def watch_segments(self, start: float) -> None:
        """Notes where the failed node's segments are, from just before its return."""
        comebacks = [event for event in self.plan.events if event.kind == Kind.RETURN]
        if not comebacks:
            return

        await asyncio.sleep(start + comebacks[0].at_s - STATUS_INTERVAL_S - self.clock())
        while True:
            for segment in await asyncio.to_thread(self.nodes.segments):
                name = segment["name"]
                if segment.get("owner") and self.homes[name] == self.home:
                    is_home = segment["owner"] == self.home
                    waits_for = "; ".join(segment.get("returnWaitsFor", []))
                    self.placements.append(Placement(self.clock(), name, is_home, waits_for))
            await asyncio.sleep(STATUS_INTERVAL_S)

    async def listen(self) -> None:
        await self.receiver.listen()

        # Routes with one URL are one receiver. An outage or a cut uplink therefore needs a URL of
        # its own, while a refusal concerns only the messages of one route.
        has_outage = any(
            event.kind == Kind.BREAK_ROUTE and event.value == HTTPStatus.SERVICE_UNAVAILABLE
            for event in self.plan.events
        )
        for name, route in self.tables["notify"].items():
            is_elsewhere = name == REMOTE_ROUTE or (name == BROKEN_ROUTE and has_outage)
            route["webhook"] = self.receiver.url + (name if is_elsewhere else "")

        for name in self.plan.equipment():
            self.benches[name] = Bench(name, self.tables, self.plan.events, self.clock)
            await self.benches[name].listen(self.file.parent)

        for name, keys in self.tables["devices"].items():
            has_own_server = role_of(name) and scenario_of(name) in self.benches
            if keys.get("link") == "none" or has_own_server:
                continue

            port = free_port()
            self.devices[name] = Device(name, keys.get("fence") == "single_connection", self.clock)
            if keys.get("driver") == "python":
                keys["link"] = f"tcp://127.0.0.1:{port}"
                await python_devices.serve(self.devices[name], port)
            else:
                keys["address"] = f"127.0.0.1:{port}"
                await modbus.serve_tcp(self.devices[name], port, self.file.parent)

    def commission(self) -> None:
        python_devices.add_code(self.tables)
        add_profiles(self.tables, self.file.parent)
        self.file.write_text(site_text(self.tables))
        self.site_check = self.nodes.cli_with_warnings("site", "check", self.file)

        self.configured = self.clock()
        self.nodes.cli("site", "apply", self.file)
        self.nodes.wait_for_owners(lambda segment, owner: owner == self.homes[segment])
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
            return self.nodes.perform(event)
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

        site = self.plan.only(device).site
        segments = {keys["segment"] for keys in site["devices"].values()}
        placements = [each for each in self.placements if each.segment in segments]
        log = list(self.devices[device].log)
        return Record(site, log, acts, pages, self.configured, placements=placements)

    def record_with_run(self, name: str, run: RunRecord) -> Record:
        log = []
        for role, variables in RUN_VARIABLES.items():
            device = self.devices[device_name(name, role)]
            log += [entry for entry in device.log if entry.name in variables]

        record = self.record(name)
        record.site["devices"] = {name: record.site["devices"][name]}
        record.log = sorted(log, key=lambda entry: entry.time)
        record.run = run
        return record


def _concerns(page: Page, device: str) -> bool:
    if page.route not in PROMPT_ROUTES:
        return f"/{device}/sensor/" in page.alarm

    # The pause of a run must not pass for the alarm of another scenario's ramp.
    if "/outage/" in page.alarm and "program/" in page.text and "ramp/" not in page.text:
        return device in page.text or "restore/" in page.text or page.transition == "CLEARED"

    # The id of a command can contain the name of a device.
    return bool(re.search(rf"/{device}\b", page.alarm)) or "/outage/" in page.alarm


def _weekday(zone: str) -> str:
    return WEEKDAYS[datetime.now(ZoneInfo(zone)).weekday()]
