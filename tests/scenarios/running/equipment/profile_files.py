"""Gives a site the profiles that are bundled with the program under test."""

import subprocess
import tomllib
from pathlib import Path

from harness import PROGRAM
from plan import Keys


def add_profiles(site: Keys, directory: Path) -> None:
    names = {keys["profile"] for keys in site["devices"].values() if "profile" in keys}
    if not names:
        return

    file = directory / "profiles.toml"
    file.write_text('[site]\nname = "Profiles"\n')
    for name in sorted(names):
        subprocess.run([PROGRAM, "profile", "add", name, file], check=True, capture_output=True)

    site["profiles"] = tomllib.loads(file.read_text())["profiles"]


def with_profile(site: Keys, device: Keys) -> Keys:
    """Returns a device's keys on top of those of its profile."""
    if "profile" not in device:
        return device

    profile = site["profiles"][device["profile"]]
    tags = {name: tag | device["tags"].get(name, {}) for name, tag in profile["tags"].items()}
    return profile | device | {"tags": tags}
