"""Compares the keys that the generator draws with those of the program's JSON Schema.

A key is named by its path, without the names that a user chooses, as in `devices.tags.ramp`.
"""

import json
import subprocess
from collections.abc import Iterator
from typing import NamedTuple

from harness import PROGRAM
from plan import Keys

# The tables whose entries a user names.
NAMED = ("segments", "classes", "notify", "conditions", "interlocks", "devices", "devices.tags")

# For each reason, the keys of each table. Excluding a table excludes the keys in it.
EXCLUSIONS = {
    "It only changes what people read, or what the web UI offers": {
        "site": "phone_writes browser_editing",
        "segments": "description",
        "classes": "description",
        "conditions": "description",
        "interlocks": "description",
        "devices": "description",
        "devices.tags": "description title digits decimals display labels",
        "devices.tags.alarms": "guidance consequence response_time link",
    },
    "It concerns the history, or the export of readings": {
        "": "sinks",
        "devices.tags.record": "every deadband",
    },
    "It only chooses the node that connects, which the state machine's properties draw": {
        "devices": "attached_to",
    },
    "It only decides whose commands are accepted, and the scenarios have no authentication": {
        "devices": "operates",
    },
    "It offers the same commands through another protocol": {"": "publish"},
    "It is expanded into the other keys when the file is read": {
        "": "profiles",
        "devices": "without",
    },
    "Only `labkeeper sim` or `site check` uses it": {"devices": "simulate quirk watchdog"},
    "It belongs to one driver's connection or encoding, below the code that all outputs share": {
        "devices": "unit_id base modbus partial password tls user certificate fingerprint security "
        "code digest open_timeout settings",
        "devices.fence": "gate register",
        "devices.tags": "bit byte_order word_order encoding of trim read_modify_write block "
        "example field parse status index node method pushed expr x separator hex "
        "response_decimals require then states instead byte matches",
        "devices.line": "checksum ends enquiry errors lock pause select settle silence start",
        "devices.request": "payload",
        "devices.tags.reply": "json",
        "devices.tags.scale": "exponent",
        "devices.tags.over_range": "status words",
        "devices.tags.under_range": "status words",
    },
    "It changes the quality of all readings, which the conformance suite tests for each driver": {
        "devices": "alive",
    },
    "It concerns an instrument's own units and modes, which the profiles' checks change": {
        "devices": "requirements",
    },
    "The model's programs take no duration": {"devices.tags": "duration"},
    "It writes a tag that can have no interlock and no hold": {"devices": "heartbeat"},
    "The model's actions end at once, and take no arguments": {
        "devices.tags.action": "probe within timeout parameters needs_value signature help",
        "devices.tags.action.signature": "name type unit default optional choices description",
    },
    "It concerns the rights of several users, and a scenario has one operator": {
        "": "groups",
        "devices.tags": "two_person measure_needs_operate",
    },
    "A renaming keeps the unit, so it needs only the short form of `was`": {
        "devices.tags.was": "tag factor",
    },
    "It only decides whether an operator's request about an alarm is accepted": {
        "classes": "shelvable max_shelve needs_comment highly_managed",
    },
    "Its shortest time outlasts every drawn condition": {"devices.tags.alarms": "re_alarm"},
    "It changes how a notification is delivered, and not which alarms are sent": {
        "": "mail",
        "notify": "email headers success template form priorities",
        "notify.webhook": "secret",
    },
    "It adds messages for a paging service, which the conformance suite tests with a model": {
        "notify": "states",
    },
    "It sends no alarm, and the conformance suite tests when it is called": {"": "watchdog"},
}


class Features(NamedTuple):
    """The settings that a program knows. Version 0.4.0 has none of these."""

    # Those of `safe_keys.py`.
    has_safe_keys: bool
    # The bounds of a range, and a route's repeats and weekdays.
    has_alarm_keys: bool
    # A tag's `position` and an interlock's `delay`, which version 0.5.0 lacks too.
    has_position: bool
    has_delay: bool
    # A route's `hours_zone`, which version 0.5.0 lacks too.
    has_local_hours: bool


ALL_FEATURES = Features(
    has_safe_keys=True, has_alarm_keys=True, has_position=True, has_delay=True, has_local_hours=True
)


def program_schema() -> Keys:
    return json.loads(subprocess.check_output([PROGRAM, "site", "schema"]))


def program_features() -> Features:
    keys = schema_keys(program_schema())
    return Features(
        has_safe_keys="devices.tags.safe_ramp" in keys,
        has_alarm_keys="notify.repeat" in keys,
        has_position="devices.tags.position" in keys,
        has_delay="interlocks.delay" in keys,
        has_local_hours="notify.hours_zone" in keys,
    )


def excluded_keys() -> set[str]:
    keys = set()
    for tables in EXCLUSIONS.values():
        for table, names in tables.items():
            keys |= {_join(table, name) for name in names.split()}
    return keys


def unaccounted(schema: Keys, drawn: set[str]) -> set[str]:
    """Returns the schema's keys that are neither drawn nor excluded."""
    excluded = tuple(f"{key}." for key in excluded_keys())
    return {key for key in schema_keys(schema) - drawn if not f"{key}.".startswith(excluded)}


def schema_keys(schema: Keys) -> set[str]:
    def walk(node: object, path: str) -> Iterator[str]:
        if isinstance(node, list):
            for alternative in node:
                yield from walk(alternative, path)
        if not isinstance(node, dict):
            return

        for keyword, inner in node.items():
            if keyword == "$ref":
                yield from walk(schema["definitions"][inner.rpartition("/")[2]], path)
            elif keyword == "properties":
                for name, description in inner.items():
                    yield _join(path, name)
                    yield from walk(description, _join(path, name))
            elif keyword != "definitions":
                yield from walk(inner, path)

    return set(walk(schema, ""))


def used_keys(value: object, path: str = "") -> Iterator[str]:
    """Yields the keys that a site's tables contain."""
    if isinstance(value, list):
        for item in value:
            yield from used_keys(item, path)
    if not isinstance(value, dict):
        return

    for name, inner in value.items():
        key = _join(path, name)
        yield key
        yield from used_keys(list(inner.values()) if key in NAMED else inner, key)


def _join(path: str, name: str) -> str:
    return f"{path}.{name}" if path else name
