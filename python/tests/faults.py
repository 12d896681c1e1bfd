"""Clients set, run and watch while the leader, the owner and the client's own node are killed,
frozen and partitioned in turn.
"""

import asyncio
import itertools
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from harness import Site, on_free_ports, until
from network import Network

import labkeeper
import labkeeper.aio

SITE = """
[site]
name = "Faults"
[segments.hall]
[devices.plc]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "100ms"
timeout = "300ms"
fence = { register = "holding:200" }
simulate = "plc"
[devices.plc.tags]
a = { register = "holding:0", type = "f32", access = "rw" }
b = { register = "holding:2", type = "f32", access = "rw" }
step = { register = "coil:0", type = "bool", access = "rw", action = { probe = "steps", within = "0s" } }
steps = { register = "input:0", type = "u32" }
"""  # noqa: E501
SET, SET_AIO, RUN, WRITTEN, WATCH = (
    "`set`",
    "`set`, asyncio",
    "`run`, until committed",
    "`run`, until written",
    "`watch`: a good value",
)
PAUSE_S = 0.02


class Workload:
    def __init__(self, site, network, timeout):
        self.site, self.network, self.timeout = site, network, timeout
        self.lab = labkeeper.connect(site.endpoints, timeout=timeout)
        self.not_executed = 0
        self.latencies, self.faults_injected, self.unknown, self.stopped = (
            defaultdict(list),
            Counter(),
            0,
            threading.Event(),
        )

    @contextmanager
    def timed(self, operation):
        began = time.monotonic()
        yield
        self.latencies[operation].append(time.monotonic() - began)

    def numbers(self):
        return itertools.takewhile(lambda _: not self.stopped.wait(PAUSE_S), itertools.count(1))

    def set(self):
        for number in self.numbers():
            with self.timed(SET):
                assert self.lab.set("hall/plc/a", number).revision == number, (
                    "a setpoint was lost or duplicated"
                )

    async def set_async(self):
        async with labkeeper.aio.connect(self.site.endpoints, timeout=self.timeout) as lab:
            for number in self.numbers():
                with self.timed(SET_AIO):
                    assert (await lab.set("hall/plc/b", number)).revision == number, (
                        "a setpoint was lost or duplicated"
                    )

    def run(self):
        for _ in self.numbers():
            with self.timed(WRITTEN):
                try:
                    with self.timed(RUN):
                        command = self.lab.run("hall/plc/step", wait="committed")
                    command.wait(until="written")
                except labkeeper.OutcomeUnknown:
                    self.unknown += 1
                except labkeeper.DeviceFailed as error:
                    assert self.may_fail(error), error
                    self.not_executed += 1

    def may_fail(self, error):
        """Allows only failures that the device's counter has resolved from an unknown outcome.
        `check` verifies them.
        """
        return "not executed" in error.message and "an earlier owner" in error.message

    def watch(self):
        updates = self.lab.watch("hall/plc/steps", idle=True)
        for _ in self.numbers():
            with self.timed(WATCH):
                next(
                    update
                    for update in updates
                    if self.stopped.is_set() or any(reading.is_good for reading in update.values())
                )

    def wait_for_progress(self, clients):
        before = {
            operation: len(self.latencies[operation])
            for operation in (SET, SET_AIO, WRITTEN, WATCH)
        }

        def have_progressed():
            for client in clients:
                assert not client.done(), client.result()
            return all(
                len(self.latencies[operation]) >= count + 5 for operation, count in before.items()
            )

        until(have_progressed, "every client has made progress")

    def inject_fault(self, number, clients):
        """Injects one fault. It lasts until all clients have made progress despite it."""
        site, fault_kind = self.site, ("killed", "frozen", "cut off")[number % 3]
        node = (lambda: site.at(self.lab.endpoints[0]), site.leader, lambda: site.owner("hall"))[
            number // 3 % 3
        ]()
        if fault_kind == "cut off":
            self.network.cut_off = node
        else:
            node.kill() if fault_kind == "killed" else node.freeze()
        self.wait_for_progress(clients)
        self.network.cut_off = None
        node.start() if fault_kind == "killed" else node.thaw()
        expected_revision = self.lab.get("hall/plc/a").setpoint.revision

        def has_caught_up():
            single_node_client = labkeeper.connect(node.endpoint, timeout=self.timeout)
            reading = single_node_client.get("hall/**").get("hall/plc/a")
            return (
                single_node_client.endpoints[0] == node.endpoint
                and reading is not None
                and reading.is_good
                and reading.setpoint.revision > expected_revision
            )

        until(has_caught_up, f"{node.name} is back")
        self.wait_for_progress(clients)
        self.faults_injected[fault_kind] += 1
        print(
            f"{node.name} {fault_kind}; longest so far:",
            ", ".join(
                f"{operation} {max(latencies):.2f} s"
                for operation, latencies in self.latencies.items()
            ),
            flush=True,
        )

    def check(self):
        for tag, operation in (("hall/plc/a", SET), ("hall/plc/b", SET_AIO)):
            until(
                lambda tag=tag, operation=operation: (
                    self.lab.get(tag).value == len(self.latencies[operation])
                ),
                f"{tag} has its last setpoint",
            )
        self.steps, runs = self.site.steps("plc"), len(self.latencies[WRITTEN]) - self.not_executed
        assert runs - self.unknown <= self.steps <= runs, (
            f"{runs} actions, {self.unknown} of them unknown, made {self.steps} steps"
        )


def run_faults(directory, minutes, timeout):
    """Injects each fault once, and then continues for `minutes`.

    Raises if a command is lost or duplicated, or if anything fails other than an action that loses
    its owner.
    """
    with (
        Network() as network,
        Site(directory, on_free_ports(SITE), network=network) as site,
        ThreadPoolExecutor(4) as pool,
    ):
        workload = Workload(site, network, timeout)
        until(
            lambda: any(reading.is_good for reading in workload.lab.get("**").values()),
            "the PLC is read",
        )
        end = time.monotonic() + 60 * minutes
        clients = [
            *map(pool.submit, (workload.set, workload.run, workload.watch)),
            pool.submit(asyncio.run, workload.set_async()),
        ]
        try:
            workload.wait_for_progress(clients)
            for number in itertools.takewhile(
                lambda number: number < 3 or time.monotonic() < end, itertools.count()
            ):
                workload.inject_fault(number, clients)
        finally:
            workload.stopped.set()
        for client in clients:
            client.result()
        workload.check()
        return workload
