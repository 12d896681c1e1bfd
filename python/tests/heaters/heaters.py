"""A heater whose state is a folder. The file `writes` lists its power settings, and other files
switch faults on.
"""

import os
import time
from collections.abc import Iterator
from pathlib import Path

from labkeeper.driver import DeviceError, Driver, action, tag


class Heater(Driver):
    def __init__(self, folder: str = "") -> None:
        self.folder = folder

    def _has(self, name: str) -> bool:
        return Path(self.folder, name).exists()

    def close(self) -> None:
        while self._has("stuck"):
            Path(self.folder, "closing").touch()
            time.sleep(0.05)

    @tag()
    def air(self) -> float:
        """The first tag of a poll."""
        if self._has("crashes"):
            os._exit(1)
        if self._has("slow"):
            self.bake()
        return 20.0

    @tag(safe=0)
    def power(self) -> float:
        return float(Path(self.folder, "writes").read_text().split()[-1])

    @power.write
    def write_power(self, value: float) -> None:
        if self._has("busy"):
            raise DeviceError("busy")
        if not self._has("stuck"):
            with Path(self.folder, "writes").open("a") as writes:
                writes.write(f"{value}\n")
        if self._has("mute"):
            raise ConnectionError("the response was lost")

    @tag(safe=0)
    def fan(self) -> float:
        return 0 if self._has("fan-off") else 1

    @fan.write
    def write_fan(self, value: float) -> None:
        Path(self.folder, "fan-off").touch()

    @tag()
    def pid(self) -> int:
        return os.getpid()

    @action(timeout="10m")
    def bake(self) -> None:
        Path(self.folder, "baking").touch()
        time.sleep(500)

    @action(timeout="10m")
    def anneal(self) -> Iterator[None]:
        self.write_power(40)
        while not self._has("go"):
            time.sleep(0.05)
            yield
        self.write_power(80)


class Door(Driver):
    def __init__(self, folder: str = "") -> None:
        self.folder = folder

    @tag()
    def closed(self) -> bool:
        if Path(self.folder, "unreadable").exists():
            raise DeviceError("unreadable")
        return not Path(self.folder, "open").exists()
