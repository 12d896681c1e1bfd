"""Serves the instruments of `make endurance` that need third-party servers or a driver host, at the
address in LABKEEPER_FIELD_HOST.

Its arguments are a directory, and then DRIVER=SEGMENT for each device. It reads one command per
line, and replies with one line.
"""

import sys
from pathlib import Path

from rig import configuration
from rig.drivers import DRIVERS, Driver
from rig.host import DriverHost
from rig.instrument import Instrument
from rig.plant import start_servers
from rig.port import Port
from rig.servers import Keys

# The site waits until every tag is good, so it has no actions.
TAGS = ("trim", "sensor", "counter", "running")


def device(driver: Driver, port: Port, segment: str) -> Keys:
    keys = configuration.device(driver, port)
    return keys | {
        "segment": segment,
        "poll": "250ms",
        "tags": {name: keys["tags"][name] for name in TAGS},
    }


def main(directory: Path, segments: dict[str, str]) -> None:
    drivers = [driver for driver in DRIVERS if driver.name in segments]
    instruments = {driver.name: Instrument() for driver in drivers}
    ports = {driver.name: Port(number) for number, driver in enumerate(drivers, 6001)}
    start_servers(
        [
            (driver.serve, instruments[driver.name], ports[driver.name], directory / driver.name)
            for driver in drivers
        ]
    )
    for host in [
        DriverHost(ports[driver.name], directory / driver.name)
        for driver in drivers
        if driver.is_hosted
    ]:
        host.expect_listening()
    for command in sys.stdin:
        match command.strip().split(maxsplit=1):
            case ["describe", file]:
                tables = {
                    f"devices.{driver.name}": device(
                        driver, ports[driver.name], segments[driver.name]
                    )
                    for driver in drivers
                }
                Path(file).write_text(configuration.to_toml(tables))
                print(len(tables), flush=True)
            case ["written", name]:
                print(*(f"{value:.0f}" for value in instruments[name].written("trim")), flush=True)
            case _:
                raise ValueError(command)


if __name__ == "__main__":
    main(Path(sys.argv[1]), dict(argument.split("=") for argument in sys.argv[2:]))
