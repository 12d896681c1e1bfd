"""The input of a run: a site configuration and a list of events.

A scenario is one device with its interlocks and its events. That of a program's run has three more
devices, and that of equipment has two more. Events give values as the device stores them, so they
keep their physical meaning when an edit changes a unit.
"""

import json
import tomllib
from dataclasses import asdict, dataclass, field
from enum import StrEnum, auto
from pathlib import Path
from typing import Any

from labkeeper.driver import _site_file

Keys = dict[str, Any]

NODES = ("lab-a", "lab-b", "lab-c")
# Most scenarios share these segments. Their home is the node that fails.
SEGMENTS = ("east", "west")
OUTPUTS = ("main", "second", "third")
# This output has a `position` that follows it, a `done` flag and the stop action `halt`.
MOVER = "main"
# Each is the input of one interlock, which requires it to be 0.
GUARDS = ("door", "leak")
# The first values of a device's registers. `mute` suppresses alarms. Only polls read `running`.
VARIABLES = dict.fromkeys((*OUTPUTS, *GUARDS, "position", "mute"), 0.0) | {
    "done": 1.0,
    "sensor": 50.0,
    "running": 1.0,
}
# Some devices have these two actions. Each has a register after those of the variables.
START_ACTION = "start"
SAFE_ACTION = "off"
ACTIONS = (START_ACTION, SAFE_ACTION)
REGISTERS = VARIABLES | dict.fromkeys(ACTIONS, 0.0)
# The reading by which an input says that it has no value.
NO_VALUE = 9999.0
# The readings by which an input says that it is beyond its range, by the key that declares each.
BOUNDS = {"over_range": 8888.0, "under_range": -8888.0}
WEEKDAYS = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")

# The roles of a run's devices. The source is on Modbus, and the others are Python classes.
SOURCE = "source"
MAGNET = "magnet"
GAUGE = "gauge"
PROGRAM = "sweep"
# The program that is added after a run's scenario, and removed during its own run.
HOLDER = "holder"
# Its run sets the first level, and its cleanup the second. No sweep or safe value has either.
HELD_LEVEL = 7.0
PARKED_LEVEL = 1.0
# The source's output, and the gauge's input for the interlock on it.
LEVEL = "second"
RUN_GUARD = "door"
# The variables that each instrument of a run uses. Connections have the empty name.
RUN_VARIABLES = {
    SOURCE: (LEVEL, "running", ""),
    MAGNET: (MOVER, "position", "done", "halt"),
    GAUGE: (RUN_GUARD,),
}

# The kinds of equipment. Each is also the role of its device. The stand has a valve and a pump.
SUPPLY = "supply"
FURNACE = "furnace"
STAND = "stand"
EQUIPMENT = (MAGNET, SUPPLY, FURNACE, STAND)
VALVE = "valve"
PUMP = "pump"
# The role of the interlock's input, and the last part of that interlock's name.
SENSOR = "sensor"
# The temperature of a cold furnace.
AMBIENT = 20.0

# The route that gets the start and the end of every alarm.
FULL_ROUTE = "all"
# This route has random filters.
TEAM_ROUTE = "team"
# This route has the default settings. Each of those below differs from it in one respect.
PAGER_ROUTE = "pager"
SEGMENT_ROUTE = "segment"
REPEATING_ROUTE = "repeating"
# One node cannot reach this route's receiver.
REMOTE_ROUTE = "remote"
BROKEN_ROUTE = "broken"
# These two divide the days of the week between them.
SHIFT_ROUTES = ("first-shift", "second-shift")


class Kind(StrEnum):
    # Requests of an operator.
    SET = auto()
    RUN = auto()
    PRESET = auto()
    STOP = auto()
    PAUSE = auto()
    RESUME = auto()
    CONFIRM = auto()
    DEFEAT = auto()
    END_DEFEAT = auto()
    UNLATCH = auto()
    ACKNOWLEDGE = auto()
    SHELVE = auto()
    START_RUN = auto()
    # Changes at the device.
    INPUT = auto()
    NOISE = auto()
    RESET = auto()
    IGNORE = auto()
    REFUSE = auto()
    BUSY = auto()
    JAM = auto()
    BLIND = auto()
    OFFLINE = auto()
    # Changes at equipment. INSTALL gives a model's own rate, or a sensor's interval.
    INSTALL = auto()
    PANEL = auto()
    PANEL_HOLD = auto()
    PANEL_ZERO = auto()
    QUENCH = auto()
    PERSIST = auto()
    RESTART = auto()
    DIE = auto()
    # Edits of the site.
    RESCALE = auto()
    RENAME_TAG = auto()
    RENAME_INTERLOCK = auto()
    CHANGE_TIMEOUT = auto()
    REMOVE_PROGRAM = auto()
    # Events of a node.
    KILL = auto()
    FREEZE = auto()
    DRAIN = auto()
    ISOLATE = auto()
    RETURN = auto()
    # Faults of a route.
    CUT_UPLINK = auto()
    BREAK_ROUTE = auto()
    # Events after the end of the devices' scenarios.
    STARVE = auto()
    LOSE_DISK = auto()
    SHUT_DOWN = auto()
    DOCTOR = auto()


FAULTS = (Kind.IGNORE, Kind.REFUSE, Kind.BUSY, Kind.JAM, Kind.BLIND, Kind.OFFLINE)
DEVICE_CHANGES = (Kind.INPUT, Kind.NOISE, Kind.RESET, *FAULTS)
# By these, a person or the device itself changes an output of equipment.
INTERVENTIONS = (
    Kind.PANEL,
    Kind.PANEL_HOLD,
    Kind.PANEL_ZERO,
    Kind.QUENCH,
    Kind.PERSIST,
    Kind.RESTART,
)
EDITS = (Kind.RESCALE, Kind.RENAME_TAG, Kind.RENAME_INTERLOCK, Kind.CHANGE_TIMEOUT)
TAKEOVERS = (Kind.KILL, Kind.FREEZE, Kind.DRAIN, Kind.ISOLATE)
ROUTE_FAULTS = (Kind.CUT_UPLINK, Kind.BREAK_ROUTE)
EPILOGUE = (Kind.STARVE, Kind.LOSE_DISK, Kind.SHUT_DOWN, Kind.DOCTOR)


@dataclass(frozen=True)
class Event:
    at_s: float
    kind: Kind
    # A variable, an alarm of the sensor, or a node. A guard also stands for its interlock.
    subject: str = ""
    value: float = 0
    lasts_s: float = 0
    # The rows of a preset, in order.
    rows: dict[str, float] = field(default_factory=dict)
    # Empty for the event of a node or a route, which is part of every scenario.
    device: str = ""


@dataclass(frozen=True)
class Plan:
    site: Keys
    events: list[Event]

    def only(self, device: str) -> "Plan":
        """Returns the plan of one scenario."""
        devices = {
            name: keys for name, keys in self.site["devices"].items() if scenario_of(name) == device
        }
        used = {*SEGMENTS, *(keys["segment"] for keys in devices.values())}
        segments = {name: keys for name, keys in self.site["segments"].items() if name in used}

        site = self.site | {"segments": segments, "devices": devices}
        for table in ("interlocks", "conditions"):
            entries = self.site.get(table, {})
            site[table] = {name: entries[name] for name in entries if name.startswith(f"{device}-")}

        events = [event for event in self.events if scenario_of(event.device) in (device, "")]
        return Plan(site, events)

    def runs(self) -> list[str]:
        """Returns the scenarios that have a run."""
        return [scenario_of(event.device) for event in self.events if event.kind == Kind.START_RUN]

    def equipment(self) -> list[str]:
        """Returns the scenarios that have a model of equipment."""
        installed = [event.device for event in self.events if event.kind == Kind.INSTALL]
        return sorted({scenario_of(device) for device in installed})

    def save(self, directory: Path) -> None:
        lines = []
        for event in self.events:
            given = {key: value for key, value in asdict(event).items() if value or key == "at_s"}
            lines.append(json.dumps(given) + "\n")

        directory.mkdir(parents=True, exist_ok=True)
        (directory / "site.toml").write_text(site_text(self.site))
        (directory / "events.jsonl").write_text("".join(lines))

    @staticmethod
    def load(directory: Path) -> "Plan":
        events = []
        for line in (directory / "events.jsonl").read_text().splitlines():
            given = json.loads(line)
            events.append(Event(**given | {"kind": Kind(given["kind"])}))

        return Plan(tomllib.loads((directory / "site.toml").read_text()), events)


def device_name(scenario: str, role: str) -> str:
    return scenario if role == SOURCE else f"{scenario}-{role}"


def scenario_of(device: str) -> str:
    return device.partition("-")[0]


def role_of(device: str) -> str:
    return device.partition("-")[2]


def site_text(site: Keys) -> str:
    """Returns the site file, with one line for each tag."""
    tables = {name: keys for name, keys in site.items() if name != "devices"}
    for name, device in site["devices"].items():
        tables[f"devices.{name}"] = {key: device[key] for key in device if key != "tags"}
        tables[f"devices.{name}.tags"] = device["tags"]

    lines = []
    for table, entries in tables.items():
        lines.append(f"[{table}]")
        lines += [f"{key} = {_site_file._value(value)}" for key, value in entries.items()]
        lines.append("")

    return "\n".join(lines)


def in_unit(tag: Keys, stored: float) -> float:
    """Converts a device's value to the tag's unit. Rounding keeps the safe value exact."""
    return round(stored * tag.get("scale", 1) + tag.get("offset", 0), 9)


def as_stored(tag: Keys, value: float) -> float:
    return round((value - tag.get("offset", 0)) / tag.get("scale", 1), 6)
