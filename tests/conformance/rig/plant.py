"""Everything outside the nodes: the machines, one instrument for each driver, and a PLC in a
neighbouring segment.
"""

import asyncio
import subprocess
import sysconfig
import threading
from pathlib import Path

from .drivers import DRIVERS, Serve
from .host import CODE, DRIVER_TOOL, DriverHost
from .instrument import Instrument
from .network import Machine, create_switches
from .port import Port
from .servers import modbus

# For each driver, the PLC has a door that interlocks the instrument, and a valve that the
# instrument's sensor interlocks.
PLC_VARIABLES = {"demand": 0.0} | {
    f"{part}-{driver.name}": 0.0 for part in ("door", "valve") for driver in DRIVERS
}


def start_servers(servers: list[tuple[Serve, Instrument, Port, Path]]) -> None:
    """Serves each instrument at its port, in a new thread. A server keeps its files in the
    directory.
    """

    async def start() -> None:
        for serve, instrument, port, directory in servers:
            await serve(instrument, port.number, directory)
            await port.start()

    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    asyncio.run_coroutine_threadsafe(start(), loop).result()


class Plant:
    """It runs until the process namespace of scripts/interop.sh ends."""

    def __init__(self, directory: Path) -> None:
        create_switches()
        self.dir, self.installed = directory, directory / "drivers"
        self.machines = {
            name: Machine(number) for number, name in enumerate(("lab-a", "lab-b", "lab-c"), 1)
        }
        self.instruments = {driver.name: Instrument() for driver in DRIVERS}
        self.ports = {driver.name: Port(number) for number, driver in enumerate(DRIVERS, 6001)}
        self.plc, self.plc_port = Instrument(PLC_VARIABLES), Port(6000)
        # A configuration edit can add one of these Modbus devices to each segment.
        self.spare_ports = {name: Port(port.number + 100) for name, port in self.ports.items()}
        self.hosts: dict[str, DriverHost] = {}
        subprocess.run([*DRIVER_TOOL, "install", CODE.folder, "--into", self.installed], check=True)
        # The driver gets pyserial and PyVISA from this Python, because the namespace has no package
        # index.
        (next(self.installed.glob("*/lib/*/site-packages")) / "test-packages.pth").write_text(
            sysconfig.get_path("purelib")
        )
        servers = [
            (
                driver.serve,
                self.instruments[driver.name],
                self.ports[driver.name],
                directory / driver.name,
            )
            for driver in DRIVERS
        ]
        servers += [
            (modbus.serve_tcp, Instrument(), port, directory) for port in self.spare_ports.values()
        ]
        start_servers([*servers, (modbus.serve_tcp, self.plc, self.plc_port, directory)])

    def prepare_for_site(self, directory: Path) -> None:
        """Empties the instruments' logs, and replaces the driver hosts with ones that know no
        site.
        """
        for instrument in (self.plc, *self.instruments.values()):
            instrument.writes.clear()
            instrument.changes.clear()
        for host in self.hosts.values():
            host.stop()
        self.hosts = {
            driver.link: DriverHost(self.ports[driver.name], directory / driver.name)
            for driver in DRIVERS
            if driver.is_hosted
        }
        for host in self.hosts.values():
            host.expect_listening()

    def repair(self) -> None:
        for machine in self.machines.values():
            machine.repair()
        for port in self.ports.values():
            port.holds_responses = port.is_offline = False
        for instrument in self.instruments.values():
            instrument.reset()
        self.plc.set(**{name: 0 for name in PLC_VARIABLES if not name.startswith("valve")})
