"""Runs a scenario on a site, and returns the history of each device."""

import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from math import inf

from harness import DEADLINE_S
from rig.configuration import spare_device
from rig.device import Device
from rig.drivers import DRIVERS
from rig.site import Site
from rig.waiting import IS_TIMED

from .checker import Grant, History, NodeFault
from .scenario import EDITS, Scenario, Step
from .workload import PAUSE_S, Workload

# The guaranteed time until a segment is controlled, and the time until the next command shows it.
LIMIT_S = 10 + PAUSE_S if IS_TIMED else DEADLINE_S


class Runner:
    def __init__(self, site: Site, scenario: Scenario) -> None:
        self._site, self._scenario, self._stop = site, scenario, threading.Event()
        self._workloads = [Workload(Device(site, driver), scenario.seed) for driver in DRIVERS]
        self._faults: list[NodeFault] = []
        self._grants: dict[tuple[str, int], Grant] = {}
        self._doors_opened = inf

    def run(self) -> dict[str, History]:
        site = self._site
        site.entry = site.nodes[self._scenario.entry]
        with ThreadPoolExecutor(len(DRIVERS) + 1) as pool:
            list(pool.map(self._prepare, self._workloads))
            start = time.time()
            running = [pool.submit(workload.run, self._stop) for workload in self._workloads] + [
                pool.submit(self._collect_grants)
            ]
            try:
                self._play(start)
                self._await_recovery()
                for node in site.nodes:
                    self._repair(node)
                site.expect_sessions()
                grants, end = self._await_recovery(), time.time()
            finally:
                self._stop.set()
            for future in running:
                future.result()
        return {
            workload.device.name: self._history(workload, start, end, grants)
            for workload in self._workloads
        }

    @staticmethod
    def _prepare(workload: Workload) -> None:
        workload.device.expect_ready()
        workload.device.set("heater")

    def _play(self, start: float) -> None:
        # An edit waits for a quorum, and must not delay the repair that restores it.
        with ThreadPoolExecutor(1) as editor:
            edits = []
            for step in self._scenario.steps:
                time.sleep(max(0, start + step.at_s - time.time()))
                if step.action in EDITS:
                    edits.append(editor.submit(self._edit, step.action))
                elif step.action == "repair":
                    self._repair(step.node)
                elif step.action == "open doors":
                    self._site.plant.plc.set(
                        **{workload.device.door: 1 for workload in self._workloads}
                    )
                    self._doors_opened = time.time()
                else:
                    self._inject(step)
        for edit in edits:
            edit.result()

    def _inject(self, step: Step) -> None:
        node = self._site.nodes[step.node]
        self._faults.append(NodeFault(step.node, step.action, time.time()))
        if step.action == "kill":
            node.kill()
        elif step.action == "freeze":
            node.process.send_signal(signal.SIGSTOP)
        else:
            node.machine.pull(step.action)

    def _repair(self, name: str) -> None:
        node = self._site.nodes[name]
        for fault in self._faults:
            if fault.node == name and fault.end == inf:
                if fault.kind == "kill":
                    node.start()
                node.process.send_signal(signal.SIGCONT)
                node.machine.repair()
                fault.end = time.time()

    def _edit(self, edit: str) -> None:
        draft = self._site.draft
        for device in (workload.device for workload in self._workloads):
            if edit == "add devices":
                draft["devices"][f"spare-{device.name}"] = spare_device(
                    self._site.plant, device.name
                )
            elif edit == "change devices":
                device.keys["poll"] = "400ms"
            else:
                draft["interlocks"][device.door]["require"] = f"plant/plc/{device.door} < 0.5"
        self._site.apply()

    def _collect_grants(self) -> None:
        while not self._stop.is_set():
            cluster = self._site.view("cluster")
            # When each node's session ended, or was replaced.
            changed = {
                node["name"]: int(node.get("session", {}).get("sinceUnixMs", 0)) / 1000
                for node in cluster.get("nodes", ())
            }
            for fault in self._faults:
                if (
                    fault.kind == "kill"
                    and not fault.session_ended
                    and changed.get(fault.node, 0) > fault.start
                ):
                    fault.session_ended = changed[fault.node]
            for row in cluster.get("takeovers", ()):
                granted = (int(row["beganUnixMs"]) + int(row.get("assignedMs", 0))) / 1000
                has_control = "enabledMs" in row and row.get("devicesReached", 0) > 0
                self._grants[row["segment"], int(row["epoch"])] = Grant(
                    granted, row["to"], has_control
                )

    def _await_recovery(self) -> dict[tuple[str, int], Grant]:
        """Waits until the latest owners have control, or long enough for the checker to object.
        Returns the grants until then.
        """
        began = time.time()
        while True:
            grants = dict(self._grants)
            since = max([began, *(grant.time for grant in grants.values())])
            if (
                all(workload.has_recovered(since) for workload in self._workloads)
                or time.time() > began + 3 * LIMIT_S
            ):
                return grants
            time.sleep(0.05)

    def _history(
        self, workload: Workload, start: float, end: float, grants: dict[tuple[str, int], Grant]
    ) -> History:
        device = workload.device
        return History(
            start,
            end,
            self._doors_opened,
            self._faults,
            list(device.instrument.writes),
            list(device.instrument.changes),
            {command.value: command.sent for command in device.commands},
            workload.verified,
            [
                grant
                for (segment, _), grant in grants.items()
                if segment == device.name and grant.time > start
            ],
        )
