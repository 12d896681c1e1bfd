"""A sensor whose changes are shorter than any periodic evaluation."""

import math

from labkeeper.driver import Driver, Pushed, action


class Flow(Driver):
    flow = Pushed(float, deadband=100.0)

    def open(self):
        self.push("flow", 10.0)

    @action
    def dip(self):
        self.push("flow", 1.0)
        self.push("flow", 10.0)

    @action
    def fail(self):
        self.push("flow", math.nan)

    @action
    def repair(self):
        self.push("flow", 10.0)
