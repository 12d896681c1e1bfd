"""Changes a site's tables. No edit changes the physical meaning of a limit, rate or safe value."""

from plan import MOVER, Event, Keys, Kind

UNITS = ("nA", "uA", "mA", "A", "kA")
# The keys of a tag, and of its inner tables, whose values are in the tag's unit.
KEYS_WITH_UNIT = (
    "scale",
    "offset",
    "ramp",
    "safe_ramp",
    "safe",
    "min",
    "max",
    "tolerance",
    "limit",
)


def current_name(table: Keys, first_name: str) -> str:
    """A renaming only appends to a name."""
    return next(name for name in table if name.startswith(first_name))


def edit(site: Keys, event: Event) -> None:
    device = site["devices"][event.device]
    tags = device["tags"]

    match event.kind:
        case Kind.CHANGE_TIMEOUT:
            device["timeout"] = "6s" if device["timeout"] == "5s" else "5s"
        case Kind.RENAME_INTERLOCK:
            _rename(site["interlocks"], f"{event.device}-{event.subject}")
        case Kind.RENAME_TAG:
            _rename_tag(site, event)
        case Kind.RESCALE:
            _rescale(tags[current_name(tags, event.subject)], event.value)
            if event.subject == MOVER:
                _rescale(tags["position"], event.value)


def _rename(table: Keys, first_name: str) -> tuple[str, str]:
    old = current_name(table, first_name)
    new = f"{old}-new"
    table[new] = table.pop(old)
    return old, new


def _rename_tag(site: Keys, event: Event) -> None:
    device = site["devices"][event.device]
    old, new = _rename(device["tags"], event.subject)
    old_path = f"{device['segment']}/{event.device}/{old}"
    new_path = f"{device['segment']}/{event.device}/{new}"

    tag = device["tags"][new]
    tag["was"] = [old_path]
    if tag.get("verify", {}).get("readback") == old:
        tag["verify"]["readback"] = new

    for interlock in site["interlocks"].values():
        interlock["tags"] = [new_path if path == old_path else path for path in interlock["tags"]]


def _rescale(tag: Keys, factor: float) -> None:
    shift = 1 if factor < 1 else -1
    tag["unit"] = UNITS[UNITS.index(tag["unit"]) + shift]

    for table in (tag, tag.get("limits", {}), tag.get("verify", {}), *tag.get("alarms", [])):
        for key in table.keys() & KEYS_WITH_UNIT:
            if table[key] != "immediate":
                table[key] = round(table[key] * factor, 12)
