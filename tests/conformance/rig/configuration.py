"""The site configuration, as a dictionary. Each driver has its own segment, so that no other device
can cause or prevent its failover.
"""

from labkeeper.driver import _site_file

from .drivers import DRIVERS, Driver
from .host import CODE, host_address
from .instrument import ACTIONS, SETPOINTS, VARIABLES
from .plant import PLC_VARIABLES, Plant
from .port import Port
from .servers import Keys, modbus
from .waiting import IS_TIMED, TIMEOUT_S

TIMING: Keys = {} if IS_TIMED else {"timeout": f"{TIMEOUT_S}s"}
# No input of an interlock may expire merely because the host is busy.
INTERLOCK: Keys = {"stage": "interlock"} | ({} if IS_TIMED else {"max_age": "5m"})
SENSOR_LIMIT = 50


def to_toml(configuration: Keys) -> str:
    lines = []
    for table, entries in configuration.items():
        lines += [
            f"[{table}]",
            *(f"{key} = {_site_file._value(value)}" for key, value in entries.items()),
        ]
    return "\n".join(lines) + "\n"


def _tags(driver: Driver) -> Keys:
    tags = {
        name: {"type": "i64" if isinstance(value, int) else "f64"}
        for name, value in VARIABLES.items()
    }
    tags |= {name: {"type": "bool", "access": "w", "action": True} for name in ACTIONS}
    if driver.link:
        tags = _site_file.tags(CODE.load("Model"))
        del tags["stream"]  # It has no value until a check adds it and runs `burst`.
    for name in SETPOINTS:
        tags[name] |= {"access": "rw", "limits": {"min": 0, "max": 1e6}}
    tags["heater"] |= {
        "safe": 0,
        "verify": {"readback": "power", "tolerance": 0.01, "timeout": "4s"},
    }
    tags["target"] |= {
        "stop": "halt",
        "done": "done",
        "verify": {"readback": "position", "tolerance": 0.01, "timeout": "5m"},
    }
    return {
        name: {
            key: value for key, value in (keys | driver.source(name)).items() if value is not None
        }
        for name, keys in tags.items()
    }


def device(driver: Driver, port: Port) -> Keys:
    keys = {
        "segment": driver.name,
        "driver": driver.kind,
        "alive": {"tag": "running", "equals": 1},
        "tags": _tags(driver),
    }
    code = {"code": CODE.title, "digest": CODE.digest(), "class": "Model"}
    connections: dict[str, Keys] = {
        "": {"address": port.address},
        "tcp": code | {"link": f"tcp://{port.address}"},
        "visa": code | {"link": f"visa://TCPIP::{port.address.replace(':', '::')}::SOCKET"},
        # A pseudo-terminal would be the same on all machines, and has no cable to pull.
        "serial": code | {"link": f"serial://socket://{port.address}"},
        "own": code
        | {"link": "own", "settings": {"address": port.address, "timeout": TIMEOUT_S * 0.8}},
        **dict.fromkeys(("host", "paired"), code | {"link": f"host://{host_address(port)}"}),
    }
    return keys | TIMING | driver.keys | connections[driver.link]


def _modbus_device(segment: str, port: Port, tags: Keys) -> Keys:
    return {
        "segment": segment,
        "driver": "modbus-tcp",
        "address": port.address,
        "tags": tags,
    } | TIMING


def spare_device(plant: Plant, segment: str) -> Keys:
    return _modbus_device(segment, plant.spare_ports[segment], {"sensor": modbus.source("sensor")})


def standard(plant: Plant, plc_home: str) -> Keys:
    """Returns a site in which lab-a is the home of all instruments."""
    plc_tags, computed_tags = (
        {name: modbus.source(name, PLC_VARIABLES) for name in PLC_VARIABLES},
        {},
    )
    segments, interlocks = {"plant": {"home": plc_home}}, {}
    devices = {"plc": _modbus_device("plant", plant.plc_port, plc_tags)}
    for driver in DRIVERS:
        name, path = driver.name, f"{driver.name}/{driver.name}"
        segments[name], devices[name] = {"home": "lab-a"}, device(driver, plant.ports[name])
        interlocks[f"door-{name}"] = INTERLOCK | {
            "require": f"plant/plc/door-{name} == 0",
            "tags": [f"{path}/heater", f"{path}/target"],
        }
        interlocks[f"door-{name}"]["tags"] += [f"{path}/creep"] if driver.link else []
        interlocks[f"valve-{name}"] = INTERLOCK | {
            "require": f"{path}/sensor < {SENSOR_LIMIT}",
            "tags": [f"plant/plc/valve-{name}"],
        }
        plc_tags[f"valve-{name}"] |= {"access": "rw", "safe": 0}
        computed_tags[name] = {"expr": f"2 * {path}/sensor"}
    devices["twice"] = {"segment": "plant", "driver": "computed", "tags": computed_tags}
    return {
        "site": {"name": "Conformance", "failback": "1s"},
        "segments": segments,
        "devices": devices,
        "interlocks": interlocks,
    }
