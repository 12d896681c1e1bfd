"""A TANGO power supply whose voltage counts its resets, and is invalid above 4 A."""

import time

from tango import AttrQuality
from tango.server import Device, attribute, command


class Supply(Device):
    amperes, resets = 1.0, 0

    @attribute(dtype=float)
    def voltage(self):
        return (
            self.resets,
            time.time(),
            AttrQuality.ATTR_INVALID if self.amperes > 4 else AttrQuality.ATTR_VALID,
        )

    @attribute(dtype=float, max_value=8)
    def current(self):
        return self.amperes

    @current.write
    def current(self, value):
        self.amperes = value

    @command
    def Reset(self):
        self.resets += 1


Supply.run_server()
