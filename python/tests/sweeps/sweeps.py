"""A program that records waveforms. It uses only the standard library, so that the node can run it
without installed packages.
"""

import time

from labkeeper.program import Kept, Program

LEVEL, MAY_CONTINUE = "hall/rack/level", "hall/rack/may_continue"


class Sweep(Program):
    sample = Kept(0)
    waits_in_the_middle = Kept(False)

    def run(self, lab):
        for point in range(6):
            self.once(f"set {point}", lab.set, LEVEL, 100 * self.sample + point, wait="verified")
            for shot in range(2):
                level = lab.measure(LEVEL)
                # Like an exposure, this wait and the next one are not steps. A row after such a
                # pause is sent at once.
                time.sleep(0.1)
                self.record(
                    point=point,
                    shot=shot,
                    level=level,
                    trace=([float(level) + index / 4 for index in range(2_000)], "V"),
                )
                while (
                    self.waits_in_the_middle
                    and (point, shot) == (3, 0)
                    and lab.read(MAY_CONTINUE).value is not True
                ):
                    time.sleep(0.1)
