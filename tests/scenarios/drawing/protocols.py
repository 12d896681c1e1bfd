"""The keys by which a site reaches the conformance suite's servers."""

import copy

from plan import Keys
from rig.instrument import ACTIONS, VARIABLES
from rig.servers import epics, modbus, mqtt, secop, text

# In place of a driver's name: the instrument's own protocol, through its bundled profile.
PROFILE = "profile"
# The servers of these protocols can end a connection.
DISCONNECTABLE = ("modbus-tcp", "line", "python", PROFILE)

_SOURCES = {
    "modbus-tcp": modbus.source,
    "line": text.source,
    "mqtt": mqtt.source,
    "epics": epics.source,
    "secop": secop.source,
}
_DEVICE_KEYS = {"line": text.LINE_KEYS, "mqtt": mqtt.KEYS, "secop": secop.KEYS}


def connection(driver: str, device: str) -> Keys:
    if driver == "python":
        return {"driver": driver, "link": f"tcp://{device}.invalid:1"}

    keys = copy.deepcopy(_DEVICE_KEYS.get(driver, {}))
    return {"driver": driver, "address": f"{device}.invalid:1"} | keys


def source(driver: str, variable: str) -> Keys:
    """Returns the tag of a server's variable. A Python class declares its own sources."""
    # No check reads the history, which would only cost processor time.
    keys: Keys = {} if variable in ACTIONS else {"record": False}
    if driver == "python":
        return keys

    if variable not in ACTIONS:
        keys["type"] = "i64" if isinstance(VARIABLES[variable], int) else "f64"
    keys |= _SOURCES[driver](variable)
    return {key: value for key, value in keys.items() if value is not None}
