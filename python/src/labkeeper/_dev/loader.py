"""Loads one version of a driver: copies its files, imports the copy in another process, and applies
its device to the site.

The site changes last, so the previous version keeps running after any error. The node runs only
copies, so even a driver that restarts never sees a broken file. The rest of the site's
configuration is kept, including edits of the user.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
import tomllib
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ..driver import _site_file
from ..driver._code import Code
from ..driver._deployment import _copies, _deploy
from ..driver._deployment._script import Script, open_code
from ..driver._execution._port import ConfigError
from ..driver.bench import START_S
from . import protections
from .folder import Configured, Device, Folder, Load
from .report import say
from .saved_code import saved_digest
from .used_devices import is_used_by

# A node that starts runs its previous configuration, which may lead to an instrument that the user
# has just removed or replaced. A driver process therefore waits until its version is enabled. The
# digest of a version covers its link. The wait ends if the node dies.
_LAUNCHER = """\
#!/bin/sh
until [ -e "${0%/*}/../enabled" ]; do
    kill -0 "$PPID" 2>/dev/null || exit 1
    command -p sleep 0.1
done
exec "${0%/*}/../../../python" "$@"
"""
# The files that a copy has beside the driver's.
_GENERATED = ("bin/python", "source", "tags.json", "enabled", "code/pyproject.toml")


class RunInProgress(ConfigError):
    """The change would end the run of a program."""

    def __init__(self, program: str, message: str) -> None:
        super().__init__(message)
        self.program = program


def _run_in_progress(name: str, keys: dict[str, Any]) -> RunInProgress:
    return RunInProgress(
        name,
        f"{name} has a run in progress; to end it, run `labkeeper set "
        f"{keys['segment']}/{name}/running false`",
    )


@dataclass(frozen=True)
class Loaded:
    """The result of a load. `path` is SEGMENT/DEVICE."""

    path: str
    class_name: str
    link: str
    tags: dict[str, dict[str, Any]]
    notes: list[str]
    is_changed: bool


class Loader:
    """Its caller holds the folder's edit lock."""

    def __init__(self, folder: Folder, cli: _deploy.Cli) -> None:
        self._folder = folder
        self._cli = cli
        self._site_file = folder.path / "applied.toml"
        self.has_enabled_a_driver = False

    def _fetch(self) -> tuple[str, str, dict[str, Any]]:
        """Returns the version and the text of the active configuration, and its devices."""
        version = self._cli.save_site(self._site_file, "Labkeeper dev")
        text = self._site_file.read_text("utf-8")
        return version, text, tomllib.loads(text).get("devices", {})

    def _check_other_runs(self, name: str, text: str, devices: dict[str, Any]) -> None:
        """Refuses a change of the device `name` that would stop another device's run, because
        nobody reviews the change.
        """
        others = [keys for other, keys in devices.items() if other != name]
        if name not in devices or not any("progress" in keys.get("tags", {}) for keys in others):
            return

        self._site_file.write_text(text, "utf-8")
        try:
            plan = json.loads(self._cli.query("site", "plan", self._site_file, "--json"))
        except _deploy.DeployFailed:
            # Applying the file reports its errors.
            return
        for program in plan.get("stopped_programs", []):
            if program != name:
                raise _run_in_progress(program, devices[program])

    def _check_is_unused(self, name: str, devices: dict[str, Any]) -> None:
        """The rows of a run must not come from two versions of a driver."""
        for program, keys in devices.items():
            is_used = program != name and is_used_by(self._folder, program, name)
            if is_used and _deploy.has_begun_run(self._cli, program, keys):
                raise _run_in_progress(program, keys)

    def _apply(self, version: str, text: str, reason: str) -> None:
        self._site_file.write_text(text, "utf-8")
        try:
            self._cli.query(
                "site",
                "apply",
                self._site_file,
                "--overwrite",
                f"--base-version={version}",
                f"--reason={reason}",
            )
        except _deploy.DeployFailed as error:
            # The position in the generated file would mislead. The message also names the key.
            raise ConfigError(
                re.sub(
                    rf"{re.escape(str(self._site_file))}[:\d]* ", "", str(error).partition("\n")[2]
                )
            ) from None

    def load(self, name: str, device: Device) -> Loaded:
        version, text, devices = self._fetch()
        active = devices.get(name, {})
        if active.get("driver", "python") != "python":
            raise ConfigError(f"{name} has the driver {active['driver']}; choose another --device")

        self._delete_unused_copies(devices)
        previous = self._stored_tags(active.get("digest", ""))
        saved = saved_digest(self._folder.root / device.path)
        code = open_code(self._folder.root / device.path)
        copy = self._copy(code, device)
        described = self._describe(copy, code, device, active.get("class"))
        if device.link and device.link.startswith("host://"):
            raise ConfigError(
                "a driver host runs its own copy of the code, which cannot be reloaded from here; "
                "use another --link"
            )
        if not described["is_program"] and not device.link:
            raise ConfigError(
                f"{described['class']} needs its instrument's address: put --link ADDRESS after "
                f"{device.path}, or --link own"
            )
        if described["is_program"] and device.link:
            raise ConfigError(
                f"{described['class']} is a program, which has no link; put --link after the file "
                "of its instrument"
            )

        # A start that has not begun waits for this version, as `saved_code` describes.
        is_new_code = active and active["digest"] != copy.name
        if (
            is_new_code
            and not described["resumes"]
            and _deploy.has_begun_run(self._cli, name, active)
        ):
            raise _run_in_progress(name, active)
        if is_new_code:
            self._check_is_unused(name, devices)

        keys = {
            "segment": device.segment or _site_file.SEGMENT_DEFAULT,
            "driver": "python",
            "code": code.title,
            "digest": copy.name,
            "class": described["class"],
            "link": device.link or "none",
            "settings": device.settings or None,
            "timeout": _site_file.device_timeout(
                device.timeout or active.get("timeout"), described["device_timeout"]
            ),
            "open_timeout": described["open_timeout"] or active.get("open_timeout"),
        }
        text = _site_file.add_segment(text, str(keys["segment"]))
        text, notes = _site_file.update_site(
            text, name, keys, described["tags"], overwrite_changed=True, previous=previous
        )
        if isinstance(code, Script) and (warning := code.unlisted_data()):
            notes.append(warning)

        (copy / "tags.json").write_text(json.dumps(described["tags"]), "utf-8")
        self._check_other_runs(name, text, devices)
        self._apply(version, text, f"load {device.path}")
        self._enable_copy(copy)
        self._folder.save_load(name, Load(saved, copy.name))
        path = f"{keys['segment']}/{name}"
        is_changed = active.get("digest") != copy.name
        return Loaded(
            path, described["class"], device.link or "", described["tags"], notes, is_changed
        )

    def remove(self, name: str) -> None:
        version, text, devices = self._fetch()
        if name not in devices:
            return
        if _deploy.has_run_in_progress(self._cli, name, devices[name]):
            raise _run_in_progress(name, devices[name])

        site = tomllib.loads(text)
        rest, interlocks = protections.without_device(site, name)
        text = _site_file.rewritten(text, rest)
        self._check_other_runs(name, text, devices)
        self._apply(version, text, f"remove {name}")
        if device := self._folder.devices().get(name):
            self._store_configured(name, device, site, is_final=True)

        say(f"{name} is removed; its history stays")
        for interlock in interlocks:
            say(f"the interlock {interlock} is removed with it")

    def store_configuration(self, *, is_final: bool) -> dict[str, Any]:
        """Stores the configuration for `driver deploy`, which runs while the node is stopped.
        Returns its devices.
        """
        _, text, devices = self._fetch()
        site = tomllib.loads(text)
        for name, device in self._folder.devices().items():
            if devices.get(name, {}).get("driver") == "python":
                self._store_configured(name, device, site, is_final=is_final)
        return devices

    def _store_configured(
        self, name: str, device: Device, site: dict[str, Any], *, is_final: bool
    ) -> None:
        class_tags = self._stored_tags(site["devices"][name]["digest"]) or {}
        self._folder.save_configured(name, Configured(device, class_tags, site, is_final))

    def unlisted(self, listed: dict[str, Device]) -> list[str]:
        """Returns the devices that were loaded here, and have been taken off the list while the
        node was stopped.
        """
        return [
            name
            for name, keys in self._fetch()[2].items()
            if name not in listed and self._stored_tags(keys.get("digest", ""))
        ]

    def enable(self, name: str) -> bool:
        """Lets the device's active version run. Returns whether there is one."""
        digest = self._fetch()[2].get(name, {}).get("digest")
        if not digest or not (self._folder.drivers / digest).exists():
            return False
        self._enable_copy(self._folder.drivers / digest)
        return True

    def _enable_copy(self, copy: Path) -> None:
        self.has_enabled_a_driver = True
        (copy / "enabled").touch()

    def _stored_tags(self, digest: str) -> dict[str, dict[str, Any]] | None:
        file = self._folder.drivers / digest / "tags.json"
        return dict(json.loads(file.read_text("utf-8"))) if file.exists() else None

    def _delete_unused_copies(self, devices: dict[str, Any]) -> None:
        used = {keys.get("digest") for keys in devices.values()}
        written = self._folder.path / _copies.WRITTEN_DIR
        for copy in self._folder.drivers.glob("*"):
            if copy.name in used or not re.fullmatch("[0-9a-f]{32}", copy.name):
                continue
            if note := _copies.discard(copy, written, generated=_GENERATED):
                say(note)

    def _copy(self, code: Code, device: Device) -> Path:
        """Returns the directory of this version, whose name is its digest."""
        staging = self._folder.drivers / "new"
        shutil.rmtree(staging, ignore_errors=True)  # No code has run there.
        code.copy_to(staging / "code")
        (staging / "source").write_bytes(os.fsencode(code.folder))
        (staging / "bin").mkdir()
        (staging / "bin/python").write_text(_LAUNCHER)
        (staging / "bin/python").chmod(0o755)
        _copies.store_listing(staging)
        digest = hashlib.sha256(
            f"{Code(staging / 'code').digest()} {device!r}".encode()
        ).hexdigest()[:32]
        copy = staging.with_name(digest)
        return copy if copy.exists() else staging.rename(copy)

    def _describe(
        self, copy: Path, code: Code, device: Device, active_class: str | None
    ) -> dict[str, Any]:
        link = device.link or "none"
        request = json.dumps(
            {
                "class_name": device.class_name,
                "active_class": active_class,
                "link": link,
                "settings": device.settings,
            }
        )
        with (
            tempfile.TemporaryDirectory() as scratch,
            Path(scratch, "output").open("w+", errors="replace") as output,
        ):
            result = Path(scratch, "result.json")
            command: list[str | Path] = [
                self._folder.python,
                "-u",
                "-m",
                "labkeeper._dev.describe",
                copy / "code",
                result,
                request,
            ]

            process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
            try:
                process.wait(START_S)
            except subprocess.TimeoutExpired:
                raise ConfigError(
                    f"the import did not end within {START_S:g} s; move slow work and loops into "
                    "methods"
                ) from None
            finally:
                with contextlib.suppress(OSError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()

            if result.exists():
                return dict(json.loads(result.read_text("utf-8")))

            output.seek(0)
            reason = (
                output.read().rstrip() or f"the import has crashed with status {process.returncode}"
            )
            raise ConfigError(reason.replace(str(copy / "code"), str(code.folder)))
