"""Everything outside the nodes: the machines, one instrument for each driver, and a PLC in a neighbouring segment."""

import asyncio
import subprocess
import sys
import sysconfig
import threading
from pathlib import Path

from labkeeper.driver._code import Code

from .drivers import DRIVERS
from .instrument import Instrument
from .network import FIELD_HOST, Machine, create_switches
from .port import Port
from .servers import modbus
from .waiting import IS_TIMED, expect

CODE = Code(Path(__file__).parent / "model_driver")
HOST_ADDRESS = f"{FIELD_HOST}:7520"
# The default, or a time that an instrument on a busy host meets.
TIMEOUT_S = 1 if IS_TIMED else 3
# For each driver, the PLC has a door that interlocks the instrument, and a valve that the instrument's sensor interlocks.
PLC_VARIABLES = {"demand": 0.0} | {f"{part}-{driver.name}": 0.0 for part in ("door", "valve") for driver in DRIVERS}


class Plant:
    """It runs until the process namespace of scripts/interop.sh ends."""

    def __init__(self, directory: Path) -> None:
        create_switches()
        self.dir, self.installed = directory, directory / "drivers"
        self.machines = {name: Machine(number) for number, name in enumerate(("lab-a", "lab-b", "lab-c"), 1)}
        self.instruments = {driver.name: Instrument() for driver in DRIVERS}
        self.ports = {driver.name: Port(number) for number, driver in enumerate(DRIVERS, 6001)}
        self.plc, self.plc_port = Instrument(PLC_VARIABLES), Port(6000)
        # A configuration edit can add one of these Modbus devices to each segment.
        self.spare_ports = {name: Port(port.number + 100) for name, port in self.ports.items()}
        self._host: subprocess.Popen[bytes] | None = None
        self._tool = [sys.executable, "-m", "labkeeper.driver"]
        subprocess.run([*self._tool, "install", CODE.folder, "--into", self.installed], check=True)
        # The driver gets pyserial and PyVISA from this Python, because the namespace has no package index.
        (next(self.installed.glob("*/lib/*/site-packages")) / "test-packages.pth").write_text(sysconfig.get_path("purelib"))
        loop = asyncio.new_event_loop()
        threading.Thread(target=loop.run_forever, daemon=True).start()
        asyncio.run_coroutine_threadsafe(self._serve(), loop).result()

    async def _serve(self) -> None:
        for driver in DRIVERS:
            await driver.serve(self.instruments[driver.name], self.ports[driver.name].number, self.dir / driver.name)
            await modbus.serve_tcp(Instrument(), self.spare_ports[driver.name].number, self.dir)
        await modbus.serve_tcp(self.plc, self.plc_port.number, self.dir)
        for port in (self.plc_port, *self.ports.values(), *self.spare_ports.values()):
            await port.start()

    def prepare_for_site(self, directory: Path) -> None:
        """Empties the instruments' logs, and replaces the driver host with one that knows no site."""
        for instrument in (self.plc, *self.instruments.values()):
            instrument.writes.clear()
            instrument.changes.clear()
        if self._host:
            self._host.terminate()
            self._host.wait()
        command = [*self._tool, "host", CODE.folder, "--listen", HOST_ADDRESS, "--state", directory / "host.state"]
        command += ["--set", f"address={self.ports['python-host'].address}", "--set", f"timeout={TIMEOUT_S * 0.8}"]
        with (directory / "host.log").open("w") as log:
            self._host = subprocess.Popen(command, stdout=log, stderr=log)
        # Otherwise a standby could reach the host before the owner does, and take the segment.
        expect("the driver host listens", (directory / "host.log").read_text, lambda text: "host://" in text)

    def repair(self) -> None:
        for machine in self.machines.values():
            machine.repair()
        for port in self.ports.values():
            port.holds_responses = port.is_offline = False
        for instrument in self.instruments.values():
            instrument.reset()
        self.plc.set(**{name: 0 for name in PLC_VARIABLES if not name.startswith("valve")})
