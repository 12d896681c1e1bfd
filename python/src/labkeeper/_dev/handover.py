"""The part of `labkeeper dev` when `driver deploy` moves a driver to a real site. The site gets
what protects the device, and the two never control one instrument.
"""

from __future__ import annotations

import copy
import os
from dataclasses import dataclass
from pathlib import Path

from .._access._dev_port import running_port
from ..driver._execution._port import ConfigError
from . import protections
from .folder import Configured, Device, Folder


@dataclass(frozen=True)
class Origin:
    """A device that `labkeeper dev` runs, or has run."""

    folder: Folder
    name: str
    device: Device
    configured: Configured | None

    @property
    def class_name(self) -> str | None:
        if self.configured:
            return str(self.configured.site["devices"][self.name]["class"])
        return self.device.class_name


def _folders(source: Path) -> list[Folder]:
    """Returns the places where `labkeeper dev` may have run this driver."""
    folders = map(Folder, dict.fromkeys([Path.cwd(), source.resolve(), *source.resolve().parents]))
    return [folder for folder in folders if os.access(folder.path, os.W_OK)]


def _has_source(folder: Folder, device: Device, source: Path) -> bool:
    """A project can be named by its directory or by its main module."""
    first = (folder.root / device.path).resolve()
    second = source.resolve()
    is_project = (first / "pyproject.toml").exists() or (second / "pyproject.toml").exists()
    return first == second or (is_project and (first.parent == second or second.parent == first))


def _devices_at(folder: Folder, source: Path, link: str) -> list[str]:
    """Returns the devices at this address, whatever their options. The link `own` names no address,
    so the file stands for it.
    """
    return [
        name
        for name, device in folder.devices().items()
        if (device.link or "").partition("?")[0] == link.partition("?")[0]
        and (link != "own" or _has_source(folder, device, source))
    ]


def _all_origins(source: Path) -> list[Origin]:
    found = []
    for folder in _folders(source):
        configured = folder.configured()
        devices = {name: entry.device for name, entry in configured.items()} | folder.devices()
        found += [
            Origin(folder, name, device, configured.get(name)) for name, device in devices.items()
        ]
    return found


def remembered(source: Path, name: str) -> Device | None:
    """Returns the options with which `labkeeper dev` has run this file under this name."""
    for origin in _all_origins(source):
        if origin.name == name and _has_source(origin.folder, origin.device, source):
            return origin.device
    return None


def origins(source: Path, name: str, class_name: str, link: str) -> list[Origin]:
    """Returns the device of `labkeeper dev` that is being deployed, or several if that is not
    clear. Its name, its file or its link may have changed.
    """
    everything = _all_origins(source)
    of_file = [origin for origin in everything if _has_source(origin.folder, origin.device, source)]
    with_name = [origin for origin in of_file if origin.name == name]
    of_class = [origin for origin in of_file if origin.class_name in (None, class_name)]
    at_link = [
        origin
        for origin in everything
        if origin.device.link == link != "own" and origin.class_name in (None, class_name)
    ]
    return with_name[:1] or at_link or of_class


def carry(candidates: list[Origin], target: protections.Placed) -> protections.Report:
    """Adds what was configured for the device under `labkeeper dev` to the site of `target`."""
    if len(candidates) == 1:
        return _carry_from(candidates[0], target)

    report = protections.Report()
    for origin in candidates:
        trial = copy.deepcopy(target)
        if _carry_from(origin, trial).losses or trial != target:
            report.losses.append(
                f"the configuration of {origin.name}: several devices have this class; if it is "
                f"this one, pass --device {origin.name}"
            )
    return report


def _carry_from(origin: Origin, target: protections.Placed) -> protections.Report:
    folder = origin.folder
    configured = origin.configured
    remedy = f"start and stop `labkeeper dev` in {folder.root}"
    if not configured:
        # Version 0.4 kept the configuration only in the node's log.
        has_run = (folder.path / "data").exists()
        loss = f"any interlock, alarm or edited key of {origin.name}: to find them, {remedy}"
        return protections.Report(losses=[loss] if has_run else [])

    dev = protections.Placed(configured.site, origin.name, configured.class_tags)
    report = protections.carry(dev, target, origin.device.timeout)
    if not configured.is_final and not running_port(folder.root):
        report.notes.append(
            "warning: `labkeeper dev` was killed, so an edit in its last seconds is missing; to "
            f"include that, {remedy}"
        )
    return report


def check_is_other_site(source: Path, endpoint: str | None) -> None:
    if any(
        (port := running_port(folder.root)) and endpoint == f"127.0.0.1:{port}"
        for folder in _folders(source)
    ):
        raise ConfigError(
            f"{endpoint} is the node of `labkeeper dev`, which reloads saved files itself; name "
            "your site with --endpoint"
        )


def check_is_released(source: Path, link: str) -> None:
    for folder in _folders(source):
        if running_port(folder.root) and (names := _devices_at(folder, source, link)):
            raise ConfigError(
                "`labkeeper dev` controls this instrument; stop it, or run `labkeeper dev --remove "
                f"{names[0]}` in {folder.root}"
            )


def forget(source: Path, link: str, candidates: list[Origin]) -> list[str]:
    """Takes the instrument, the program or the actor off the lists of `labkeeper dev`, which would
    start it again. Returns notes for the user.
    """
    deployed = candidates[0] if len(candidates) == 1 else None
    notes = []
    for folder in _folders(source):
        name = deployed.name if deployed and deployed.folder.root == folder.root else None
        names = _devices_at(folder, source, link)
        if name and link == "none" and name in folder.devices():
            names.append(name)

        if names:
            with folder.editing():
                listed = folder.devices()
                folder.save({other: listed[other] for other in listed if other not in names})
            notes.append(
                f"`labkeeper dev` will not start {', '.join(names)} again; the history until now "
                f"stays in {folder.path}"
            )

        # From now on, the site has the device's configuration.
        if name and name not in folder.devices():
            folder.delete_configured(name)
    return notes
