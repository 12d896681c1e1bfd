"""Draws the settings that version 0.4.0 refuses: the way to the safe value, and safe actions."""

from random import Random

from plan import ACTIONS, OUTPUTS, REGISTERS, SAFE_ACTION, Keys, in_unit
from rig.servers import modbus

from .choices import chance, optional

# Both slower and faster than `ramp`. The slow ones outlast a trip or a takeover.
SAFE_RATES_PER_S = (1, 2, 4, 12)
# The longest exceeds the checks' patience, so a safe value that waits for it is noticed.
RAMP_INTERVALS = ("300ms", "3s", "8s")


def add_safe_keys(random: Random, site: Keys, name: str) -> None:
    device = site["devices"][name]
    for output in OUTPUTS:
        tag = device["tags"][output]
        if "safe" in tag:
            _add_way_to_safety(random, device, tag)
        if "ramp" in tag or tag.get("safe_ramp", "immediate") != "immediate":
            tag |= optional(random, 0.3, ramp_interval=RAMP_INTERVALS)

    if chance(random, 0.4):
        _add_actions(random, site, name)


def _add_way_to_safety(random: Random, device: Keys, tag: Keys) -> None:
    choices: list[object] = ["immediate"]
    # A lease that ends leaves no time for a ramp, so `site check` refuses a rate.
    if device.get("on_lease_loss") != "safe":
        choices += [rate * tag["scale"] for rate in SAFE_RATES_PER_S]
    tag |= optional(random, 0.65, safe_ramp=choices)

    if "limits" in tag and chance(random, 0.25):
        tag["limits"]["min"] = in_unit(tag, 15)
        tag["safe"] = in_unit(tag, 0)


def _add_actions(random: Random, site: Keys, name: str) -> None:
    device = site["devices"][name]
    tags = device["tags"]
    for action in ACTIONS:
        tags[action] = modbus.source(action, REGISTERS) | {"access": "w", "action": True}
    tags[SAFE_ACTION]["action"] = {"safe": True}

    for interlock, keys in site["interlocks"].items():
        if interlock.startswith(f"{name}-") and chance(random, 0.8):
            keys["tags"] += [f"{device['segment']}/{name}/{action}" for action in ACTIONS]
            random.shuffle(keys["tags"])
