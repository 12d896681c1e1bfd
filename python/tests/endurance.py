"""The clients of faults.py at the site of `make endurance`. Each line of standard input is an order, and is answered by one line."""

import asyncio
import itertools
import os
import sys
import threading
from types import SimpleNamespace

from faults import SET, SET_AIO, WATCH, WRITTEN, Day
from harness import DEADLINE_S

# Thirty commands a second in all, beside the 150 of the other clients.
PAUSE_S = 0.1


class Days(Day):
    """The clients keep their connections from day to day, and rest while the site is judged."""

    def __init__(self, endpoints):
        super().__init__(SimpleNamespace(endpoints=endpoints), network=None, timeout=DEADLINE_S)
        clients = self.set, self.run, self.watch, lambda: asyncio.run(self.set_in_a_loop())
        self.dusk, self.dawn = (threading.Barrier(len(clients) + 1) for _ in range(2))
        for client in clients:
            threading.Thread(target=client, daemon=True).start()

    def numbers(self):
        for number in itertools.count(1):
            if self.over.wait(PAUSE_S):
                self.dusk.wait()
                self.dawn.wait()
            yield number

    def may_fail(self, error):
        """Here owners are also cut off from their devices. `judge` holds the site to its word that nothing was done."""
        return True

    def obey(self, order):
        match order.split():
            case ["work"]:
                self.over.clear()
                self.dawn.wait()
            case ["rest"]:
                self.all_go_on([])
                self.over.set()
                self.dusk.wait()
            case ["judge", steps]:
                self.site.steps = lambda _: int(steps)
                self.judge()
            case _:
                raise ValueError(order)
        sets, runs = len(self.took[SET]) + len(self.took[SET_AIO]), len(self.took[WRITTEN])
        return f"{sets} setpoints, {runs} actions ({self.unknown} unknown, {self.undone} failed), {len(self.took[WATCH])} updates"


def end_all(failure):
    threading.__excepthook__(failure)
    os._exit(1)


if __name__ == "__main__":
    threading.excepthook = end_all
    days = Days(sys.argv[1])
    for order in sys.stdin:
        print(days.obey(order), flush=True)
