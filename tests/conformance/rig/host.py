"""A driver host that serves the model driver, on the devices' machine."""

import subprocess
import sys
from pathlib import Path

from labkeeper.driver._code import Code

from .network import FIELD_HOST
from .port import Port
from .waiting import TIMEOUT_S, expect

CODE = Code(Path(__file__).parent / "model_driver")
DRIVER_TOOL = [sys.executable, "-m", "labkeeper.driver"]


def host_address(instrument: Port) -> str:
    return f"{FIELD_HOST}:{instrument.number + 1000}"


class DriverHost:
    """It starts without a site, and ends with this process."""

    def __init__(self, instrument: Port, directory: Path) -> None:
        directory.mkdir()
        self.address, self._state, self._log = (
            host_address(instrument),
            directory / "state",
            directory / "log",
        )
        command = [
            "setpriv",
            "--pdeathsig",
            "TERM",
            *DRIVER_TOOL,
            "host",
            CODE.folder,
            "--listen",
            self.address,
            "--state",
            self._state,
        ]
        command += ["--set", f"address={instrument.address}", "--set", f"timeout={TIMEOUT_S * 0.8}"]
        with self._log.open("w") as log:
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def expect_listening(self) -> None:
        """A site must wait for this. Otherwise a standby could reach the host before the owner
        does, and take the segment.
        """
        expect("the driver host listens", self._log.read_text, lambda text: "host://" in text)

    def pair(self, login: dict[str, str]) -> None:
        """`login` is the environment of a user who may configure the site."""
        invitation = subprocess.check_output(
            [*DRIVER_TOOL, "invite", self.address], env=login, text=True
        )
        arguments = invitation.partition("driver join")[2].replace("FILE", str(self._state)).split()
        subprocess.check_output([*DRIVER_TOOL, "join", *arguments])

    def expect_tls(self) -> None:
        expect(
            "the driver host is used over TLS", self._log.read_text, lambda text: "over TLS" in text
        )

    def stop(self) -> None:
        self._process.terminate()
        self._process.wait()
