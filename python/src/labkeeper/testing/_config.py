"""Rewrites a site configuration so that it refers only to ports of this host. It does no I/O.

Sections and drivers are copied only if they are known here, so a later one cannot reach a real
system by being overlooked.
"""

from __future__ import annotations

import copy
import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

Table = dict[str, Any]

_KEPT = {"site", "segments", "devices", "profiles", "classes", "groups", "conditions", "interlocks"}
_OUTPUTS = {"notify", "mail", "watchdog", "sinks", "publish"}
_SIMULATED = {"modbus-tcp", "modbus-rtu", "scpi", "line"}
_NOT_SIMULATED = {"mqtt": "MQTT", "epics": "EPICS", "opcua": "OPC UA", "secop": "SECoP"}


class NotSimulated(Exception):
    """A device cannot be simulated. The message gives the reason."""


@dataclass
class Simulation:
    site: Table
    # The address of the device behind each gate, by the gate's address.
    gates: dict[str, str] = field(default_factory=dict)
    # The reason for each device that has no simulator. Such a device points to a closed port.
    unsimulated: dict[str, str] = field(default_factory=dict)


def with_profile(site: Table, device: Table) -> Table:
    """Returns a device's keys, including those that it inherits."""

    def merged(base: Table, own: Table) -> Table:
        return base | {
            k: merged(base[k], v) if isinstance(v, dict) and isinstance(base.get(k), dict) else v
            for k, v in own.items()
        }

    return merged(site.get("profiles", {}).get(device.get("profile"), {}), device)


def simulate(
    original: Table, new_address: Callable[[], str], python_keys: Callable[[str, Table], Table]
) -> Simulation:
    """Returns the simulated form of a valid site. `python_keys` returns the keys that connect a
    Python device to its twin.
    """
    if unknown := original.keys() - _KEPT - _OUTPUTS:
        raise ValueError(
            f"[{min(unknown)}] cannot be simulated: use the labkeeper package that has the node's "
            "version"
        )

    site = copy.deepcopy({key: value for key, value in original.items() if key in _KEPT})
    result = Simulation(site)
    addresses = dict[str, str]()

    def local(address: str) -> str:
        """Devices that share an address also share its replacement."""
        if address not in addresses:
            addresses[address] = new_address()
        return addresses[address]

    # These keys are removed everywhere, and each device gets its own again if it needs them.
    for table in (*site.get("profiles", {}).values(), *site.get("devices", {}).values()):
        for key in (
            "link",
            "attached_to",
            "settings",
            "fence",
            "user",
            "password",
            "tls",
            "fingerprint",
            "certificate",
            "security",
        ):
            table.pop(key, None)

    for name, device in site.get("devices", {}).items():
        own = original["devices"][name]
        keys = with_profile(original, own)
        fence = own.get("fence", keys.get("fence"))
        if keys["driver"] == "python":
            try:
                device |= python_keys(name, keys)
            except NotSimulated as reason:
                # With a driver host as its link, the node does not start the driver's code.
                device["link"] = f"host://{new_address()}"
                result.unsimulated[name] = str(reason)
                fence = None
        elif keys["driver"] in _SIMULATED | _NOT_SIMULATED.keys():
            # Two segments can have one private address for two instruments, but not one gate.
            has_gate = isinstance(fence, dict) and "gate" in fence
            is_site_wide = has_gate or keys["driver"] in _NOT_SIMULATED
            area = "" if is_site_wide else f"{keys.get('segment')} "
            device["address"] = local(area + keys["address"])
            if protocol := _NOT_SIMULATED.get(keys["driver"]):
                result.unsimulated[name] = f"there is no simulator for {protocol} devices"
            if keys["driver"] == "opcua":
                device["security"] = "none"
        elif keys["driver"] != "computed":
            raise ValueError(
                f"{name}: the driver {keys['driver']} cannot be simulated: use the package that "
                "has the node's version"
            )

        if isinstance(fence, dict) and "gate" in fence:
            fence = fence | {"gate": local(fence["gate"])}
            result.gates[fence["gate"]] = device.get("address") or device["link"].removeprefix(
                "tcp://"
            )
        if fence is not None:
            device["fence"] = fence
    return result


def to_toml(site: Mapping[str, Any], path: tuple[str, ...] = ()) -> str:
    """Returns the text of a parsed TOML document. Tables down to those of the tags get a header,
    and deeper ones are inline.
    """
    tables = {
        key: value for key, value in site.items() if isinstance(value, dict) and len(path) < 4
    }
    header = f"[{'.'.join(map(_value, path))}]\n" if path else ""
    keys = "".join(
        f"{_value(key)} = {_value(value)}\n" for key, value in site.items() if key not in tables
    )
    return header + keys + "".join(to_toml(table, (*path, key)) for key, table in tables.items())


def _value(value: Any) -> str:
    if isinstance(value, dict):
        return (
            "{"
            + ", ".join(f"{_value(key)} = {_value(inner)}" for key, inner in value.items())
            + "}"
        )
    if isinstance(value, list):
        return "[" + ", ".join(map(_value, value)) + "]"
    return (
        repr(value)
        if isinstance(value, float)
        else json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
    )
