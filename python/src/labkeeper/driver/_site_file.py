"""`driver tags`: writes a class's device and tags into the text of site.toml. It does no I/O.

Keys that only the class determines are replaced. Other keys are added if they are missing, and otherwise keep the user's value. Comments
are preserved. The edited text is parsed again and compared with the intended result, so an unsupported layout is rejected, never corrupted.
"""

from __future__ import annotations

import contextlib
import json
import re
import tomllib
from collections.abc import Collection
from typing import Any

from .._time import seconds
from ._class import TYPES, Action, Driver, Pushed, members, setters
from ._port import ConfigError

CLASS_KEYS = {"type", "unit", "pushed", "action"}
Keys = dict[str, Any]


def tags(cls: type[Driver]) -> dict[str, Keys]:
    """Returns the site.toml table of each tag."""
    tables = {}
    for name, member in members(cls).items():
        keys = {"type": TYPES[member.kind], **member.keys}
        if member.element is not None:
            keys["type"] = f"array({member.element})" if member.element else "array"
        if keys.get("poll", "") is None:
            keys["poll"] = False
        if keys.get("record") == "on_request":  # Every reading is recorded by default, including one that was requested.
            del keys["record"]
        for key in ("limits", "valid"):
            if isinstance(keys.get(key), tuple | list):
                keys[key] = dict(zip(("min", "max"), keys[key], strict=True))
        if "tolerance" in keys:
            keys["verify"] = {"readback": name, "tolerance": keys.pop("tolerance")}
        if "relative_tolerance" in keys:
            keys["verify"] = {"readback": name, "tolerance": 0, **keys.get("verify", {}), "relative": keys.pop("relative_tolerance")}
        if isinstance(member, Action):
            action_keys: Keys = {key: keys.pop(key) for key in ("probe", "within", "timeout") if key in keys}
            # A selection and a safe value cover only the tag's value, and a node cannot map a named argument to a bool value.
            if member.parameters.names and not (member.takes_value and member.kind is bool and keys.keys() & {"select", "safe"}):
                action_keys["parameters"] = member.parameters.names
            keys |= {"access": "w", "action": action_keys or True}
        elif isinstance(member, Pushed):
            keys["pushed"] = True
        elif name in setters(cls) and keys.get("access") == "w" and keys.get("poll") is False:
            del keys["poll"]
        elif name in setters(cls):
            keys["access"] = "rw"
        tables[name] = json.loads(json.dumps(keys))
    return tables


def _alive(class_tags: dict[str, Keys]) -> str | Keys | None:
    """Returns the device's `alive` key, which a class declares at one of its tags."""
    declared = {tag: keys["alive"] for tag, keys in class_tags.items() if keys.get("alive")}
    if len(declared) > 1:
        raise ConfigError(f"{' and '.join(declared)} have the keyword alive; keep it at one tag")
    for tag, condition in declared.items():
        if condition is not True and not isinstance(condition, dict):
            raise ConfigError(f'{tag}: alive is True, {{"equals": VALUE}} or {{"changes_within": "3s"}}, not {condition!r}')
        return tag if condition is True else {"tag": tag, **condition}
    return None


def value_actions(cls: type[Driver]) -> list[str]:
    """Returns the actions whose only parameter is the value of their tag. They also work without the key `parameters`."""
    return [name for name, member in members(cls).items() if isinstance(member, Action) and member.takes_value]


def _key(name: str) -> str:
    return name if re.fullmatch(r"[A-Za-z0-9_-]+", name) else _value(name)


def _value(value: Any) -> str:
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{_key(key)} = {_value(inner)}" for key, inner in value.items()) + " }"
    if isinstance(value, list):
        return "[" + ", ".join(map(_value, value)) + "]"
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")


def _set_keys(text: str, path: list[str], changes: Keys) -> str:
    """Returns the text with these keys set in a table. A value of None removes the key."""
    dotted = r"\s*\.\s*".join(f"[\"']?{re.escape(part)}[\"']?" for part in path)
    header = re.search(rf"(?m)^[ \t]*\[\s*{dotted}\s*\].*\n", text)
    if not header:
        return _set_keys(f"{text}\n[{'.'.join(map(_key, path))}]\n".lstrip("\n"), path, changes)
    body, *rest = re.split(r"(?m)^(?=[ \t]*\[)", text[header.end() :], maxsplit=1)
    added = ""
    for key, value in changes.items():
        line = "" if value is None else f"{_key(key)} = {_value(value)}"
        if old := re.search(rf"""(?m)^[ \t]*({re.escape(key)}[ \t]*=(?:[ \t]*(?:"(?:[^"\\\n]|\\.)*"|'[^'\n]*'|[^\s#"']))+)""", body):
            body = body[: old.start(1)] + line + body[old.end(1) :]
        else:
            added += line + "\n"
    return text[: header.end()] + added + body + "".join(rest)


def _is_equivalent(in_site: object, in_class: object) -> bool:
    """`site show` adds default values to a table, and writes "1min" as "1m". Neither is a difference."""
    if isinstance(in_site, str) and isinstance(in_class, str):
        with contextlib.suppress(ValueError):
            return seconds(in_site) == seconds(in_class)
    return isinstance(in_site, dict) and isinstance(in_class, dict) and in_site | in_class == in_site


def update_site(
    text: str, name: str, device: Keys, class_tags: dict[str, Keys], *, overwrite: bool = False, value_actions: Collection[str] = ()
) -> tuple[str, list[str]]:
    """Returns the new text, and notes for the user about the values that were left unchanged.

    With `overwrite`, every key that the class sets is replaced. Otherwise, an existing entry of one of the `value_actions` does not gain
    `parameters`, because a site below feature level 3 refuses that key.
    """
    intended, notes = tomllib.loads(text), []
    line_end = "\r\n" if "\r\n" in text else "\n"
    text = text.replace("\r\n", "\n").removesuffix("\n") + "\n"

    def change(path: list[str], keys: Keys) -> None:
        nonlocal text
        table = intended
        for part in path:
            table = table.setdefault(part, {})
        if changes := {key: value for key, value in keys.items() if table.get(key) != value}:
            text = _set_keys(text, path, changes)
        for key, value in changes.items():
            table[key] = value
            if value is None:
                del table[key]

    change(["devices", name], device)
    if alive := _alive(class_tags):
        in_site = intended["devices"][name].get("alive")
        if overwrite or in_site is None:
            change(["devices", name], {"alive": alive})
        elif in_site != alive:
            notes.append(f"warning: alive stays {_value(in_site)}; the class has {_value(alive)}, which --overwrite applies")
    class_tags = {tag: {key: value for key, value in keys.items() if key != "alive"} for tag, keys in class_tags.items()}
    configured = dict(intended["devices"][name].get("tags", {}))
    for tag, keys in class_tags.items():
        old = configured.pop(tag, {})
        if isinstance(before := old.get("action"), dict) and "within" in before and isinstance(keys.get("action"), dict):
            # A `within` time that the user added to the site file is preserved, unless the class specifies one.
            keys["action"].setdefault("within", before["within"])
        for key in ("timeout", "needs_value"):
            if isinstance(before, dict) and key in before and (action := keys.get("action")):
                keys["action"] = {key: before[key], **(action if isinstance(action, dict) else {})}
        if tag in value_actions and before and not overwrite and isinstance(action := keys["action"], dict):
            needs_level_3 = "timeout" in action or (isinstance(before, dict) and "parameters" in before)
            if not needs_level_3 and action.pop("parameters", None):
                keys["action"] = action or True
                notes.append(f"{tag} takes its value without a name; --overwrite adds the name, which needs feature level 3")
        preserved = {key: old[key] for key in keys if key in old and key not in CLASS_KEYS and old[key] != keys[key] and not overwrite}
        for key, value in preserved.items():
            if not _is_equivalent(value, keys[key]):
                notes.append(f"warning: {tag}.{key} stays {_value(value)}; the class has {_value(keys[key])}, which --overwrite applies")
        change(["devices", name, "tags", tag], keys | preserved | {key: None for key in ("pushed", "action") if key not in keys})
    notes += [f"{tag} stays, although the class has no such tag; remove it" for tag in configured]
    try:
        if tomllib.loads(text) == intended:
            return text.replace("\n", line_end), notes
    except tomllib.TOMLDecodeError:
        pass
    raise ConfigError(f"nothing was changed: give {name} and each of its tags a separate [table], with one line per key")
