"""Carries what a user has configured for a device under `labkeeper dev` over to a site: its edited
keys, alarms, interlocks, notification routes and groups. It works on parsed site files, and does no
I/O.

An edit is a key whose value under `dev` differs from that of the class. An edit never replaces one
that was made in the site, and never widens a limit.
"""

from __future__ import annotations

import copy
import json
import re
from dataclasses import dataclass, field
from typing import Any

from .._formats._time import seconds
from .._formats._toml_values import value_text
from ..driver._site_file import (
    Keys,
    declared_alive,
    declared_description,
    device_timeout,
    is_equivalent,
)

# These keys come from the class and the command line. `operates` has no effect on an open site.
_DEPLOYED_DEVICE_KEYS = {
    *("segment", "driver", "code", "digest", "class"),
    *("link", "settings", "open_timeout", "operates", "tags"),
}
_DEPLOYED_TAG_KEYS = {"type", "unit", "pushed"}
# The default values that `site show` writes: of a device, and of the tables of a tag.
_SHOWN_DEVICE_DEFAULTS = {"unit_id": 1, "poll": "500ms", "timeout": "1s"}
_SHOWN_DEFAULTS: dict[str, tuple[object, ...]] = {
    "timeout": ("2s", "1h"),
    "every": ("1m",),
    "deadband": (0,),
    "settle": ("2s",),
}
_RESUME_WITHIN_DEFAULT = "5m"
_ALARM_EXPRESSIONS = ("expr", "suppress_when", "from")
# A quoted text or a unit in brackets, which stay as they are; a tag; or a condition.
_REFERENCE = re.compile(
    r""""[^"]*"|'[^']*'|\[[^\]]*\]"""
    r"|(?P<segment>[A-Za-z_][\w-]*)/(?P<device>[\w-]+)/(?P<tag>[\w-]+)"
    r"|\bcondition\s+(?P<condition>[\w-]+)"
)


@dataclass(frozen=True)
class Placed:
    """A device in a parsed site file, and the tags that its class declares."""

    site: Keys
    name: str
    class_tags: dict[str, Keys]
    class_timeout: str | None = None
    """The class's `device_timeout`."""

    @property
    def keys(self) -> Keys:
        table: Keys = self.site["devices"][self.name]
        return table

    @property
    def prefix(self) -> str:
        return f"{self.keys['segment']}/{self.name}/"


@dataclass
class Report:
    notes: list[str] = field(default_factory=list)
    losses: list[str] = field(default_factory=list)
    """What cannot be carried over, each with its reason."""


class _NotCarried(Exception):
    """The message is the reason."""


def carry(dev: Placed, target: Placed, timeout_option: str | None) -> Report:
    """Changes the site of `target`. `timeout_option` is the device's `--timeout` under `dev`."""
    carrier = _Carrier(dev, target)
    carrier.carry_device_keys(timeout_option)
    carrier.check_settings()
    carrier.carry_tags()
    carrier.carry_interlocks()
    carrier.check_other_devices()
    carrier.carry_routes()
    carrier.carry_groups()
    carrier.check_outage_limit()
    return carrier.report


def _is_same(first: Any, second: Any) -> bool:
    """Compares two values, each of which a user or `site show` may have written."""
    if not isinstance(first, dict) or not isinstance(second, dict):
        return is_equivalent(first, second)

    for key in first.keys() | second.keys():
        if key in first and key in second:
            if not _is_same(first[key], second[key]):
                return False
        elif (first | second)[key] not in _SHOWN_DEFAULTS.get(key, ()):
            return False
    return True


def _has_secret(route: Keys) -> bool:
    """Secrets are tables, and their values never leave a site."""
    texts = [route.get("webhook"), *route.get("headers", {}).values()]
    return any(isinstance(text, dict) for text in texts)


def _alarms_by_name(keys: Keys) -> dict[str, Keys]:
    return {alarm.get("name"): alarm for alarm in keys.get("alarms", [])}


def _merged(in_dev: Any, in_site: Any, old_class: Any, new_class: Any) -> Any:
    """Returns the site's new value of a key that was edited under `dev`. None is no value."""
    if _is_same(in_dev, in_site):
        return in_site
    if in_site is None or (_is_same(in_site, new_class) and old_class == new_class):
        return in_dev

    origin = "class now" if _is_same(in_site, new_class) else "site"
    raise _NotCarried(f"the {origin} has {value_text(in_site)}")


def _narrower(in_dev: Keys, in_site: Keys) -> Keys:
    limits = {
        "min": max(in_site["min"], in_dev["min"]),
        "max": min(in_site["max"], in_dev["max"]),
    }
    if limits["min"] > limits["max"]:
        raise _NotCarried(f"the site has {value_text(in_site)}")
    return limits


class _Carrier:
    def __init__(self, dev: Placed, target: Placed) -> None:
        self._dev = dev
        self._target = target
        self.report = Report()

    def carry_device_keys(self, timeout_option: str | None) -> None:
        old_class, new_class = (
            _SHOWN_DEVICE_DEFAULTS
            | {
                "alive": declared_alive(placed.class_tags),
                "description": declared_description(placed.class_tags),
            }
            for placed in (self._dev, self._target)
        )
        if timeout := device_timeout(timeout_option, self._target.class_timeout):
            old_class["timeout"] = new_class["timeout"] = timeout

        for key, value in self._dev.keys.items():
            if key == "timeout":
                value = device_timeout(value, self._target.class_timeout)
            if key in _DEPLOYED_DEVICE_KEYS or _is_same(value, old_class.get(key)):
                continue

            is_other_link = self._dev.keys.get("link") != self._target.keys.get("link")
            if key == "fence" and is_other_link:
                if "fence" not in self._target.keys:
                    self._lose(f"fence = {value_text(value)}", "it belongs to another link")
                continue
            self._carry_key("", self._target.keys, key, value, old_class, new_class)

    def check_settings(self) -> None:
        """Reports each setting that would return to its default. It may be a limit, but it may also
        select a simulator, so it is not copied.
        """
        in_site = self._target.keys.get("settings", {})
        for name in self._dev.keys.get("settings", {}):
            if name not in in_site:
                self._lose(f"the setting {name}", f"pass --set {name}=VALUE")

    def carry_tags(self) -> None:
        for tag, in_dev in self._dev.keys.get("tags", {}).items():
            old_class = self._dev.class_tags.get(tag, {})
            new_class = self._target.class_tags.get(tag, {})
            edits = {
                key: value
                for key, value in in_dev.items()
                if key not in {*_DEPLOYED_TAG_KEYS, "alarms"}
                and not _is_same(value, old_class.get(key))
            }
            alarms = [
                alarm
                for name, alarm in _alarms_by_name(in_dev).items()
                if not _is_same(alarm, _alarms_by_name(old_class).get(name))
            ]

            if not new_class or new_class.get("unit") != old_class.get("unit"):
                reason = "the tag has another unit now" if new_class else "the tag is gone"
                for key, value in edits.items():
                    self._lose(f"{tag}.{key} = {value_text(value)}", reason)
                for alarm in alarms:
                    self._lose(f"the alarm {tag}/{alarm['name']}", reason)
                continue

            in_site = self._target.keys["tags"][tag]
            for key, value in edits.items():
                self._carry_key(f"{tag}.", in_site, key, value, old_class, new_class)
            for alarm in alarms:
                self._carry_alarm(tag, in_site, alarm, old_class, new_class)

    def _carry_key(
        self, prefix: str, in_site: Keys, key: str, value: Any, old_class: Keys, new_class: Keys
    ) -> None:
        subject = prefix + key
        before = in_site.get(key)
        try:
            if key == "limits" and before:
                merged = _narrower(value, before)
            else:
                merged = _merged(value, before, old_class.get(key), new_class.get(key))
        except _NotCarried as reason:
            self._lose(f"{subject} = {value_text(value)}", reason)
            return

        if merged != before:
            in_site[key] = merged
            self._note(f"{subject} = {value_text(merged)}")
        elif not _is_same(merged, value):
            self.report.notes.append(
                f"{subject} stays {value_text(before)}; `labkeeper dev` has the wider "
                f"{value_text(value)}"
            )

    def _carry_alarm(
        self, tag: str, in_site: Keys, alarm: Keys, old_class: Keys, new_class: Keys
    ) -> None:
        name = alarm["name"]
        alarms = _alarms_by_name(in_site)
        subject = f"the alarm {tag}/{name}"
        needs: dict[tuple[str, str], Keys] = {}
        try:
            alarm = alarm | {
                key: self._translated(alarm[key], needs)
                for key in _ALARM_EXPRESSIONS
                if key in alarm
            }
            if "class" in alarm:
                in_dev = self._dev.site["classes"][alarm["class"]]
                self._need("classes", alarm["class"], in_dev, needs)

            merged = _merged(
                alarm,
                alarms.get(name),
                _alarms_by_name(old_class).get(name),
                _alarms_by_name(new_class).get(name),
            )
        except _NotCarried as reason:
            self._lose(subject, reason)
            return

        self._add(needs)
        if merged != alarms.get(name):
            in_site["alarms"] = list((alarms | {name: merged}).values())
            self._note(subject)

    def carry_interlocks(self) -> None:
        for name, interlock in self._dev.site.get("interlocks", {}).items():
            # Each other device joins the interlock when it is deployed.
            own_tags = [tag for tag in interlock["tags"] if tag.startswith(self._dev.prefix)]
            if not own_tags:
                continue

            try:
                self._carry_interlock(name, interlock | {"tags": own_tags})
            except _NotCarried as reason:
                self._lose(f"the interlock {name}, which requires {interlock['require']}", reason)

    def _carry_interlock(self, name: str, in_dev: Keys) -> None:
        needs: dict[tuple[str, str], Keys] = {}
        tags = [self._translated(tag, needs) for tag in in_dev["tags"]]
        interlock = in_dev | {"require": self._translated(in_dev["require"], needs), "tags": tags}

        before = self._target.site.get("interlocks", {}).get(name)
        if before is not None:
            ignored = {"tags": [], "description": ""}
            if not _is_same(before | ignored, interlock | ignored):
                raise _NotCarried("the site has a different interlock of this name")
            interlock = before | {"tags": list(dict.fromkeys([*before["tags"], *tags]))}

        self._add(needs)
        if interlock != before:
            self._target.site.setdefault("interlocks", {})[name] = interlock
            self._note(f"the interlock {name}, which requires {interlock['require']}")

    def check_other_devices(self) -> None:
        """Reports the alarms that watch the device from one that cannot be deployed, such as a
        computed device.
        """
        for name, device in self._dev.site["devices"].items():
            if device.get("driver") == "python":
                continue

            in_site = self._target.site["devices"].get(name, {}).get("tags", {})
            for tag, keys in device.get("tags", {}).items():
                if self._dev.prefix not in json.dumps(keys):
                    continue
                missing = _alarms_by_name(keys).keys() - _alarms_by_name(in_site.get(tag, {}))
                for alarm in sorted(missing):
                    self._lose(f"the alarm {name}/{tag}/{alarm}", "add its tag and it to the site")

    def carry_routes(self) -> None:
        """Carries the notification routes that send the device's alarms."""
        segment = self._dev.keys["segment"]
        for name, route in self._dev.site.get("notify", {}).items():
            if segment not in (route.get("segments") or [segment]):
                continue

            try:
                self._carry_route(name, route)
            except _NotCarried as reason:
                self._lose(f"the notification route {name}", reason)

    def _carry_route(self, name: str, in_dev: Keys) -> None:
        site = self._target.site
        segment = self._target.keys["segment"]
        before = site.get("notify", {}).get(name)
        ignored: Keys = {"segments": []}

        if before is None:
            if _has_secret(in_dev):
                raise _NotCarried("it has a secret; set that on the site, and add the route there")
            if in_dev.get("email") and "mail" not in site:
                self._carry_mail_server()
            # Its recipients have not asked for the alarms of the whole site.
            route = in_dev | {"segments": [segment]}
        elif not _is_same(before | ignored, in_dev | ignored):
            raise _NotCarried("the site has a different route of this name")
        elif segment in (before.get("segments") or [segment]):
            return
        else:
            route = before | {"segments": [*before["segments"], segment]}

        site.setdefault("notify", {})[name] = route
        self._note(f"the notification route {name}, for all alarms of the segment {segment}")

    def _carry_mail_server(self) -> None:
        mail = self._dev.site["mail"]
        if "user" in mail:
            raise _NotCarried("its mail server needs a password; add [mail] to the site")

        self._target.site["mail"] = mail
        self._note("the mail server")

    def carry_groups(self) -> None:
        """Adds the device to its groups, because a control lock can cover a group."""
        for name, group in self._dev.site.get("groups", {}).items():
            members = self._target.site.get("groups", {}).get(name, {}).get("devices", [])
            if self._dev.name not in group["devices"] or self._target.name in members:
                continue

            # The grants of an unrelated group must not extend to this device.
            if others := [device for device in members if device not in group["devices"]]:
                reason = f"the site's group of this name has {others[0]}; add the device yourself"
                self._lose(f"the group {name}", reason)
                continue

            groups = self._target.site.setdefault("groups", {})
            groups[name] = {"devices": [*members, self._target.name]}
            self._note(f"the group {name}")

    def check_outage_limit(self) -> None:
        """Reports a shortened `resume_within`. It applies to a whole site, so it is not copied."""
        in_dev, in_site = (placed.site.get("site", {}) for placed in (self._dev, self._target))
        limit = in_dev.get("resume_within", _RESUME_WITHIN_DEFAULT)
        if in_dev.get("resume_unattended") or seconds(limit) >= seconds(_RESUME_WITHIN_DEFAULT):
            return

        site_limit = in_site.get("resume_within", _RESUME_WITHIN_DEFAULT)
        if in_site.get("resume_unattended") or seconds(site_limit) > seconds(limit):
            self._lose(
                f"resume_within = {value_text(limit)}", "the site resumes after longer outages"
            )

    def _translated(self, expression: str, needs: dict[tuple[str, str], Keys]) -> str:
        """Returns an expression with the site's tag names. Adds its conditions to `needs`."""

        def translate(found: re.Match[str]) -> str:
            if name := found["condition"]:
                condition = self._dev.site["conditions"][name]
                expr = self._translated(condition["expr"], needs)
                self._need("conditions", name, condition | {"expr": expr}, needs)
            elif found["device"]:
                return self._tag_in_site(found["device"], found["tag"])
            return found[0]

        return _REFERENCE.sub(translate, expression)

    def _tag_in_site(self, dev_name: str, tag: str) -> str:
        name = self._target.name if dev_name == self._dev.name else dev_name
        device = self._target.site["devices"].get(name)
        if device is None:
            raise _NotCarried(f"the site has no device {name}; deploy or add that first")

        # A profile can have the tag. The site checks that.
        if tag not in device.get("tags", {}) and "profile" not in device:
            raise _NotCarried(f"the site has no tag {tag} of {name}")
        return f"{device['segment']}/{name}/{tag}"

    def _need(self, kind: str, name: str, table: Keys, needs: dict[tuple[str, str], Keys]) -> None:
        in_site = self._target.site.get(kind, {}).get(name)
        ignored = {"description": ""}
        if in_site is None:
            needs[kind, name] = table
        elif not _is_same(in_site | ignored, table | ignored):
            raise _NotCarried(f"{kind}.{name} is different in the site")

    def _add(self, needs: dict[tuple[str, str], Keys]) -> None:
        for (kind, name), table in needs.items():
            self._target.site.setdefault(kind, {})[name] = table
            self._note(f"{kind}.{name}")

    def _note(self, subject: str) -> None:
        self.report.notes.append(f"from `labkeeper dev`: {subject}")

    def _lose(self, subject: str, reason: object) -> None:
        self.report.losses.append(f"{subject}: {reason}")


def without_device(site: Keys, name: str) -> tuple[Keys, list[str]]:
    """Returns a site without a device, and without the tables that exist only for it. Also returns
    the names of the removed interlocks.
    """
    site = copy.deepcopy(site)
    prefix = f"{site['devices'].pop(name)['segment']}/{name}/"

    removed = []
    for interlock, keys in list(site.get("interlocks", {}).items()):
        keys["tags"] = [tag for tag in keys["tags"] if not tag.startswith(prefix)]
        if not keys["tags"]:
            del site["interlocks"][interlock]
            removed.append(interlock)

    for group, keys in list(site.get("groups", {}).items()):
        keys["devices"] = [device for device in keys["devices"] if device != name]
        if not keys["devices"]:
            del site["groups"][group]

    # The site refuses the result if another device still needs one of these conditions.
    conditions = site.get("conditions", {})
    gone = set[str]()
    while broken := [key for key in conditions if _uses(conditions[key]["expr"], name, gone)]:
        for key in broken:
            del conditions[key]
            gone.add(key)
    return site, removed


def _uses(expression: str, device: str, conditions: set[str]) -> bool:
    return any(
        found["device"] == device or found["condition"] in conditions
        for found in _REFERENCE.finditer(expression)
    )
