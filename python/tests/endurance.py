"""Runs the clients of faults.py against the site of `make endurance`. It reads one command per
line, and replies with one line.
"""

import asyncio
import itertools
import os
import sys
import threading
from types import SimpleNamespace

from faults import SET, SET_AIO, WATCH, WRITTEN, Workload
from harness import DEADLINE_S

# Thirty commands per second in total, in addition to the 150 of the other clients.
PAUSE_S = 0.1


class EnduranceWorkload(Workload):
    """The clients keep their connections across chaos runs, and pause while the site is checked."""

    def __init__(self, endpoints):
        super().__init__(SimpleNamespace(endpoints=endpoints), network=None, timeout=DEADLINE_S)
        clients = self.set, self.run, self.watch, lambda: asyncio.run(self.set_async())
        self.paused, self.resumed = (threading.Barrier(len(clients) + 1) for _ in range(2))
        for client in clients:
            threading.Thread(target=client, daemon=True).start()

    def numbers(self):
        for number in itertools.count(1):
            if self.stopped.wait(PAUSE_S):
                self.paused.wait()
                self.resumed.wait()
            yield number

    def may_fail(self, error):
        """Allows any failure, because owners are also cut off from their devices here. `check`
        verifies that nothing was executed.
        """
        return True

    def handle(self, command):
        match command.split():
            case ["work"]:
                self.stopped.clear()
                self.resumed.wait()
            case ["rest"]:
                self.wait_for_progress([])
                self.stopped.set()
                self.paused.wait()
            case ["judge", steps]:
                self.site.steps = lambda _: int(steps)
                self.check()
            case _:
                raise ValueError(command)
        sets, runs = (
            len(self.latencies[SET]) + len(self.latencies[SET_AIO]),
            len(self.latencies[WRITTEN]),
        )
        return (
            f"{sets} setpoints, {runs} actions ({self.unknown} unknown, {self.not_executed} "
            f"failed), {len(self.latencies[WATCH])} updates"
        )


def exit_on_thread_error(failure):
    threading.__excepthook__(failure)
    os._exit(1)


if __name__ == "__main__":
    threading.excepthook = exit_on_thread_error
    workload = EnduranceWorkload(sys.argv[1])
    for command in sys.stdin:
        print(workload.handle(command), flush=True)
