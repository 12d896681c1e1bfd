"""Programs whose source a test trips between two rows."""

from labkeeper import Lab
from labkeeper.program import Kept, Procedure, Program

LEVEL = "hall/rack/level"


class Curve(Program):
    sets_again = Kept(False)
    reads = Kept(False)

    def run(self, lab: Lab) -> None:
        try:
            self.once("set", lab.set, LEVEL, 5, wait="verified")
            self.record(level=lab.measure(LEVEL))

            self.until("hall/rack/may_continue", bool)
            if self.sets_again:
                self.once("set again", lab.set, LEVEL, 6, wait="verified")
            self.record(level=lab.read(LEVEL) if self.reads else lab.measure(LEVEL))
        finally:
            self.once("park", lab.set, LEVEL, 1, wait="verified")


class Numbered(Procedure):
    sets_again = Kept(False)
    reads = Kept(False)

    def run(self) -> None:
        self.set(LEVEL, 5)
        self.record(level=self.measure(LEVEL))

        self.until("hall/rack/may_continue", bool)
        if self.sets_again:
            self.set(LEVEL, 6)
        self.record(level=self.measure(LEVEL))

    def cleanup(self) -> None:
        self.set(LEVEL, 1)


class Decay(Curve):
    pause_when_forced = False


class Purge(Program):
    """Needs the cooler, and then sends the rack a command that can wait for a long time."""

    command = Kept("")

    def run(self, lab: Lab) -> None:
        self.once("cool", lab.set, "hall/cooler/level", 5, wait="verified")
        self.record(level=lab.measure(LEVEL))

        self.until("hall/rack/may_continue", bool)
        if self.command == "purge":
            self.once("purge", lab.call, "hall/rack/purge", expires="1h")
        else:
            self.once(
                "purge", lab.set, f"hall/rack/{self.command}", 1, wait="verified", expires="1h"
            )
