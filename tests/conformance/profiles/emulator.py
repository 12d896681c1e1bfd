"""A simulated instrument in a process of its own. A check sees it only through its tags."""

import os
from pathlib import Path

from harness import PROGRAM, Process, free_port
from rig.configuration import to_toml

from .subject import PROFILES


class Emulator:
    program: str

    def __init__(self) -> None:
        self.port = free_port()

    def arguments(self, directory: Path) -> list[object]:
        raise NotImplementedError

    def start(self, directory: Path) -> None:
        environment = {"PATH": os.environ["PATH"]}
        self._process = Process(self.program, directory, environment, self.port)
        self._process.arguments = self.arguments(directory)
        self._process.start()

    def close(self) -> None:
        self._process.kill()


class Simulator(Emulator):
    """`labkeeper sim`, which simulates the instrument from its profile."""

    program = PROGRAM
    profile: str

    def arguments(self, directory: Path) -> list[object]:
        device = {
            "segment": "a",
            "profile": self.profile,
            "address": f"127.0.0.1:{self.port}",
        }
        site = {
            "site": {"name": "Simulator"},
            "segments": {"a": {}},
            "devices": {"one": device},
        }
        profile = (PROFILES / f"{self.profile}.toml").read_text()

        (directory / "site.toml").write_text(to_toml(site) + profile)
        return [
            "sim",
            "--site",
            directory / "site.toml",
            "--control",
            f"127.0.0.1:{free_port()}",
        ]
