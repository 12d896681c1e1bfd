"""The directory `.labkeeper`, in which `labkeeper dev` keeps everything about the directory that it
was started in.

devices.json  the devices, each with its file and options
configured/   the site's configuration for each device, which `driver deploy` carries over
loads/        the result of each device's last load
drivers/      a copy of each version that the node runs, in the layout of `driver install`
python        starts the interpreter of the running `labkeeper dev`
node.toml, node.log, data/
port, site-id the port of the node, and the id of its site
projects/     the projects that `labkeeper driver` makes of single files
written/      the files that drivers have written into their copies
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any

from .._access._dev_port import PORT_FILE, SITE_ID_FILE, STATE_DIR
from ..driver._declarations._class import Value
from ..driver._execution._port import ConfigError

if sys.platform != "win32":  # The tools of `labkeeper driver` import this module there.
    import fcntl


@dataclass(frozen=True)
class Device:
    """A device as the command line has described it. `path` is relative to the directory that `dev`
    was started in, or absolute.
    """

    path: str
    link: str | None = None
    class_name: str | None = None
    segment: str | None = None
    timeout: str | None = None
    settings: dict[str, Value] = field(default_factory=dict)


@dataclass(frozen=True)
class Configured:
    """A device with the parsed configuration of its whole site."""

    device: Device
    class_tags: dict[str, dict[str, Any]]
    site: dict[str, Any]
    is_final: bool
    """Whether no edit has followed, because the node has stopped or the device was removed."""


@dataclass(frozen=True)
class Load:
    """An attempt to load a device."""

    saved: str
    """The digest of the saved files."""
    copy: str = ""
    """The digest of the copy that the node runs, after a success."""
    error: str = ""


def _replace_text(file: Path, text: str) -> None:
    file.parent.mkdir(exist_ok=True)
    new = file.with_suffix(".new")
    new.write_text(text, "utf-8")
    new.replace(file)


class Folder:
    def __init__(self, root: Path) -> None:
        self.root = root
        self.path = root / STATE_DIR
        self.drivers = self.path / "drivers"
        self.python = self.path / "python"
        self.device_list = self.path / "devices.json"
        self._held: list[IO[str]] = []

    def devices(self) -> dict[str, Device]:
        try:
            return {
                name: Device(**keys)
                for name, keys in json.loads(self.device_list.read_text("utf-8")).items()
            }
        except FileNotFoundError:
            return {}
        except (ValueError, TypeError, AttributeError) as error:
            raise ConfigError(
                f"{self.device_list}: {error}; delete this file, and name all drivers again"
            ) from None

    def save(self, devices: dict[str, Device]) -> None:
        entries = {name: dataclasses.asdict(device) for name, device in devices.items()}
        _replace_text(self.device_list, json.dumps(entries, indent=2))

    def configured(self) -> dict[str, Configured]:
        """Returns the stored configurations. That of a removed device stays until it is
        deployed.
        """
        found = {}
        for file in sorted(self.path.glob("configured/*.json")):
            try:
                keys = json.loads(file.read_text("utf-8"))
                found[file.stem] = Configured(**keys | {"device": Device(**keys["device"])})
            except (ValueError, TypeError, KeyError) as error:
                raise ConfigError(
                    f"{file}: {error}; delete this file, and start and stop `labkeeper dev`"
                ) from None
        return found

    def save_configured(self, name: str, configured: Configured) -> None:
        text = json.dumps(dataclasses.asdict(configured))
        _replace_text(self.path / f"configured/{name}.json", text)

    def delete_configured(self, name: str) -> None:
        (self.path / f"configured/{name}.json").unlink(missing_ok=True)

    def last_load(self, name: str) -> Load | None:
        try:
            return Load(**json.loads((self.path / f"loads/{name}.json").read_text("utf-8")))
        except (FileNotFoundError, ValueError):
            return None

    def save_load(self, name: str, load: Load) -> None:
        _replace_text(self.path / f"loads/{name}.json", json.dumps(dataclasses.asdict(load)))

    @contextlib.contextmanager
    def editing(self) -> Iterator[None]:
        """Lets one process at a time change the devices, start the node, or begin a run."""
        with (self.path / "edit.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield

    def last_port(self) -> int | None:
        try:
            return int((self.root / PORT_FILE).read_text())
        except (OSError, ValueError):
            return None

    def publish_site_id(self, site_id: str) -> None:
        _replace_text(self.root / SITE_ID_FILE, site_id)

    def publish_port(self, port: int) -> None:
        """Directs the clients in this directory to the node, until this process exits."""
        new = (self.root / PORT_FILE).with_suffix(".new")
        self._held.append(file := new.open("w"))
        fcntl.flock(file, fcntl.LOCK_EX)
        print(port, file=file, flush=True)
        new.replace(self.root / PORT_FILE)
