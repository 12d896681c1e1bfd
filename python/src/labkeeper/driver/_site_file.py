"""`driver tags`: writes a class's device and tags into the text of site.toml. It does no I/O.

Keys that only the class determines are replaced. Other keys follow the class, unless a user has
edited them. The previous version of the class shows which keys are edited. Comments are preserved.
"""

from __future__ import annotations

import contextlib
import json
import math
import tomllib
from collections.abc import Collection
from typing import Any

from .._formats._time import seconds
from .._formats._toml_values import value_text as _value
from ._code import is_program
from ._declarations._class import TYPES, Action, Driver, Pushed, long_setters, members, setters
from ._declarations._docstring import paragraphs
from ._execution._port import ConfigError

CLASS_KEYS = {"type", "unit", "pushed", "action", "duration"}
# The segment of `labkeeper dev`, and of a site that has none. The tags thus keep their names when a
# driver moves from one to the other.
SEGMENT_DEFAULT = "bench"
# The `timeout` of a device that has none.
TIMEOUT_DEFAULT = "1s"
Keys = dict[str, Any]
# Like `alive`, this key of the device is carried by a tag. It has a program's docstring.
_DEVICE_DESCRIPTION = "device_description"
_OPEN = {"min": -math.inf, "max": math.inf}


def tags(cls: type[Driver]) -> dict[str, Keys]:
    """Returns the site.toml table of each tag."""
    tables = {}
    for name, member in members(cls).items():
        keys = {"type": TYPES[member.kind], **member.keys}
        if member.element is not None:
            keys["type"] = f"array({member.element})" if member.element else "array"
        if keys.get("poll", "") is None:
            keys["poll"] = False

        # Every reading is recorded by default, including one that was requested.
        if keys.get("record") == "on_request":
            del keys["record"]

        for key in ("limits", "valid"):
            if isinstance(keys.get(key), tuple | list):
                keys[key] = dict(zip(("min", "max"), keys[key], strict=True))

        if "tolerance" in keys:
            keys["verify"] = {"readback": name, "tolerance": keys.pop("tolerance")}
        if "relative_tolerance" in keys:
            keys["verify"] = {
                "readback": name,
                "tolerance": 0,
                **keys.get("verify", {}),
                "relative": keys.pop("relative_tolerance"),
            }
        if isinstance(member, Action):
            action_keys: Keys = {
                key: keys.pop(key) for key in ("probe", "within", "timeout") if key in keys
            }

            # The keyword `safe` is the tag's safe value, so a safe action is declared in a table.
            if isinstance(declared := keys.get("action"), dict) and declared.get("safe"):
                action_keys["safe"] = True

            # A selection and a safe value cover only the tag's value, and a node cannot map a named
            # argument to a bool value.
            if member.parameters.names and not (
                member.takes_value and member.kind is bool and keys.keys() & {"select", "safe"}
            ):
                action_keys["parameters"] = member.parameters.names
            if _needs_value(member) and "safe" not in action_keys:
                action_keys["needs_value"] = True
            if member.signature:
                action_keys["signature"] = member.signature
            if member.help:
                action_keys["help"] = member.help
            keys |= {"access": "w", "action": action_keys or True}
        elif isinstance(member, Pushed):
            keys["pushed"] = True
        elif name in setters(cls) and keys.get("access") == "w" and keys.get("poll") is False:
            del keys["poll"]
        elif name in setters(cls):
            keys["access"] = "rw"

        if name in long_setters(cls):
            keys["done"] = f"{name}_done"
        tables[name] = json.loads(json.dumps(keys))

    if is_program(cls) and "running" in tables and (prose := paragraphs(cls.__doc__)):
        tables["running"][_DEVICE_DESCRIPTION] = prose[0]
    return tables


def _needs_value(action: Action) -> bool:
    """Returns whether 1, which a node sends for a run without a value, is a wrong argument."""
    if not action.takes_value:
        return False
    if action.kind is bool:
        # The site knows a default of true or false. Only the driver can apply None.
        return "optional" in action.signature[0]
    return action.parameters.default(action.parameters.names[0]) != 1


def device_timeout(configured: str | None, declared: str | None) -> str | None:
    """Returns the device's `timeout`, which is at least the `device_timeout` of its class."""
    try:
        is_short = declared and seconds(configured or TIMEOUT_DEFAULT) < seconds(declared)
    except (TypeError, ValueError):
        return configured  # The site explains what is wrong with it.
    return declared if is_short else configured


def declared_alive(class_tags: dict[str, Keys]) -> str | Keys | None:
    """Returns the device's `alive` key, which a class declares at one of its tags."""
    declared = {tag: keys["alive"] for tag, keys in class_tags.items() if keys.get("alive")}
    if len(declared) > 1:
        raise ConfigError(f"{' and '.join(declared)} have the keyword alive; keep it at one tag")

    for tag, condition in declared.items():
        if condition is not True and not isinstance(condition, dict):
            raise ConfigError(
                f'{tag}: alive is True, {{"equals": VALUE}} or {{"changes_within": "3s"}}, not '
                f"{condition!r}"
            )
        return tag if condition is True else {"tag": tag, **condition}
    return None


def declared_description(class_tags: dict[str, Keys]) -> str | None:
    """Returns the device's `description`, which is the first paragraph of a program's docstring."""
    description: str | None = class_tags.get("running", {}).get(_DEVICE_DESCRIPTION)
    return description


def value_actions(cls: type[Driver]) -> list[str]:
    """Returns the actions whose only parameter is the value of their tag. They also work without
    the key `parameters`.
    """
    return [
        name
        for name, member in members(cls).items()
        if isinstance(member, Action) and member.takes_value
    ]


def without_level_5_keys(text: str) -> str:
    """Returns a site file without the generated keys that a site below feature level 5 refuses."""
    site = tomllib.loads(text)
    for device in site.get("devices", {}).values():
        for keys in device.get("tags", {}).values():
            keys.pop("duration", None)
            if isinstance(action := keys.get("action"), dict):
                kept = {key: action[key] for key in action if key not in ("signature", "help")}
                keys["action"] = kept or True
    return rewritten(text, site)


def _has_header(path: tuple[str, ...]) -> bool:
    """Returns whether `labkeeper site show` writes this table below a header."""
    is_tag = len(path) <= 4 and path[0] == "devices" and path[2:3] == ("tags",)
    return len(path) <= 2 or is_tag


def rewritten(text: str, site: Keys) -> str:
    """Returns the text of a site file with this content."""
    from .._formats import _toml_edit

    try:
        return _toml_edit.rewritten(text, site, _has_header)
    except ValueError as error:
        raise ConfigError(
            f"nothing was changed, because the site file would be invalid: {error}; check the "
            "keywords of the class, and give the device and each of its tags a separate [table]"
        ) from None


def add_segment(text: str, name: str) -> str:
    site = tomllib.loads(text)
    site.setdefault("segments", {}).setdefault(name, {})
    return rewritten(text, site)


def is_equivalent(in_site: object, in_class: object) -> bool:
    """`site show` adds default values to a table, and writes "1min" as "1m". Neither is a
    difference.
    """
    if isinstance(in_site, str) and isinstance(in_class, str):
        with contextlib.suppress(ValueError):
            return seconds(in_site) == seconds(in_class)
    if isinstance(in_site, dict) and isinstance(in_class, dict):
        return all(
            key in in_site and is_equivalent(in_site[key], value) for key, value in in_class.items()
        )
    if isinstance(in_site, list) and isinstance(in_class, list):
        return len(in_site) == len(in_class) and all(map(is_equivalent, in_site, in_class))
    return in_site == in_class


def _narrowed(subject: str, in_site: Any, in_class: Keys, before: Keys) -> Any:
    """Returns the site's limits with each bound that the class has tightened. The class knows what
    the instrument tolerates.
    """
    if not isinstance(in_site, dict) or not all(
        isinstance(side.get(key), int | float) for side in (in_site, in_class) for key in _OPEN
    ):
        return in_site

    limits = dict(in_site)
    before = _OPEN | before
    if in_class["min"] > before["min"]:
        limits["min"] = max(in_site["min"], in_class["min"])
    if in_class["max"] < before["max"]:
        limits["max"] = min(in_site["max"], in_class["max"])

    if limits["min"] > limits["max"]:
        raise ConfigError(
            f"{subject} is {_value(in_site)}, which is outside the class's {_value(in_class)}; "
            "pass --overwrite to apply that"
        )
    return limits


def _merged(subject: str, key: str, in_site: Any, in_class: Any, before: Any) -> tuple[Any, str]:
    """Returns the new value of a key that the site has, and a note. `before` is the value in the
    previous class. None is no value.
    """
    if in_class is None:
        return (None, f"{subject} is removed") if is_equivalent(in_site, before) else (in_site, "")

    merged = in_site
    if in_class != before and is_equivalent(in_site, before):
        # The user may have added keys to a table.
        are_tables = isinstance(in_site, dict) and isinstance(in_class, dict)
        merged = (
            {inner: value for inner, value in in_site.items() if inner not in before} | in_class
            if are_tables
            else in_class
        )
    elif key == "limits":
        merged = _narrowed(subject, in_site, in_class, before or {})

    if merged != in_site:
        return merged, f"{subject} changes from {_value(in_site)} to {_value(merged)}"
    if is_equivalent(in_site, in_class):
        return in_site, ""
    return (
        in_site,
        (
            f"warning: {subject} stays {_value(in_site)}; the class has {_value(in_class)}, which "
            "--overwrite applies"
        ),
    )


def update_site(
    text: str,
    name: str,
    device: Keys,
    class_tags: dict[str, Keys],
    *,
    overwrite: bool = False,
    overwrite_changed: bool = False,
    value_actions: Collection[str] = (),
    previous: dict[str, Keys] | None = None,
) -> tuple[str, list[str]]:
    """Returns the new text, and notes for the user about the values that were changed or left
    unchanged.

    `previous` has the tags of the class that the site runs. Without it, every key in the site
    counts as edited.

    With `overwrite`, every key that the class sets is replaced. With `overwrite_changed`, only
    those that differ from `previous` are. Without `overwrite`, an existing entry of one of the
    `value_actions` does not gain `parameters`, because a site below feature level 3 refuses that
    key.
    """
    previous = previous or {}
    intended = tomllib.loads(text)
    notes = []

    def change(path: list[str], keys: Keys) -> None:
        table = intended
        for part in path:
            table = table.setdefault(part, {})
        for key, value in keys.items():
            if value is None:
                table.pop(key, None)
            else:
                table[key] = value

    def merge(prefix: str, in_site: Keys, in_class: Keys, before: Keys) -> Keys:
        merged = dict(in_class)
        for key in in_site:
            is_replaced = key in in_class and (overwrite or key in CLASS_KEYS)
            if is_replaced or (key not in in_class and key not in before):
                continue

            if overwrite_changed:
                merged[key] = (
                    in_site[key] if in_class.get(key) == before.get(key) else in_class.get(key)
                )
            else:
                merged[key], note = _merged(
                    prefix + key, key, in_site[key], in_class.get(key), before.get(key)
                )
                notes.extend([note] if note else [])
        return merged

    change(["devices", name], device)
    alive, alive_before = (
        {"alive": value} if (value := declared_alive(tables)) else {}
        for tables in (class_tags, previous)
    )
    change(["devices", name], merge("", intended["devices"][name], alive, alive_before))

    # A description that a user has written stays.
    if intended["devices"][name].get("description") in (None, declared_description(previous)):
        change(["devices", name], {"description": declared_description(class_tags)})

    class_tags = {
        tag: {
            key: value for key, value in keys.items() if key not in ("alive", _DEVICE_DESCRIPTION)
        }
        for tag, keys in class_tags.items()
    }
    configured = dict(intended["devices"][name].get("tags", {}))
    stops = [keys.get("stop") for keys in (*configured.values(), *class_tags.values())]
    for tag, keys in class_tags.items():
        old = configured.pop(tag, {})
        old_class = previous.get(tag, {})
        before = old.get("action")
        if isinstance(before, dict) and (action := keys.get("action")):
            # The keys that the user has added to an action are preserved, unless the class
            # specifies them.
            action, declared = (
                table if isinstance(table, dict) else {}
                for table in (action, old_class.get("action"))
            )
            preserved = ["timeout", "needs_value", "safe"]
            if action:
                preserved.append("within")

            keys["action"] = {
                key: before[key] for key in preserved if key in before and key not in declared
            } | action or True

        # A node runs a stop and a safe action without a value.
        if isinstance(action := keys.get("action"), dict) and (tag in stops or action.get("safe")):
            keys["action"] = {key: action[key] for key in action if key != "needs_value"} or True

        if (
            tag in value_actions
            and before
            and not overwrite
            and isinstance(action := keys["action"], dict)
        ):
            needs_level_3 = "timeout" in action or (
                isinstance(before, dict) and "parameters" in before
            )
            if not needs_level_3 and action.pop("parameters", None):
                if not (isinstance(before, dict) and before.get("needs_value")):
                    action.pop("needs_value", None)
                keys["action"] = action or True
                notes.append(
                    f"{tag} takes its value without a name; --overwrite adds the name, which needs "
                    "feature level 3"
                )

        change(
            ["devices", name, "tags", tag],
            merge(f"{tag}.", old, keys, old_class)
            | {key: None for key in ("pushed", "action", "duration") if key not in keys},
        )

    for tag in configured:
        if tag in previous:
            del intended["devices"][name]["tags"][tag]
            path = f"{intended['devices'][name].get('segment')}/{name}/{tag}"
            is_renamed = json.dumps(path) in json.dumps(
                [keys.get("was") for keys in class_tags.values()]
            )
            notes += (
                []
                if is_renamed
                else [
                    (
                        f'{tag} is removed; if you have renamed it, was=["{path}"] gives its '
                        "history to the new tag"
                    )
                ]
            )
        else:
            notes.append(f"{tag} stays, although the class has no such tag; remove it")
    return rewritten(text, intended), notes
