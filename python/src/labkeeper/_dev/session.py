"""One run of `labkeeper dev`: starts the node, loads the devices, reloads each when it is saved,
and stops.

A second `labkeeper dev` in the same directory changes the running site and the list of devices, and
exits. This session then watches them.
"""

from __future__ import annotations

import contextlib
import time
from datetime import UTC, datetime

from .._client._sync import Lab, execute_plan
from .._rpc._wire import Message
from ..driver._deployment._deploy import DeployFailed
from ..driver._deployment._install import write_current_python
from ..driver._execution._port import ConfigError
from ..errors import LabError
from . import report, saved_code, shutdown
from .folder import Device, Folder, Load
from .loader import Loaded, Loader, RunInProgress
from .node import Node, web_ui
from .report import say
from .watch import Watch

# A save is noticed after two of these intervals, which feels immediate. An editor needs
# milliseconds to replace a file.
POLL_S = 0.2
# The values are fetched at every fifth poll. A flapping tag then prints at most one line a second.
POLLS_PER_REPORT = 5
# The most tags of a device in its first plot and its first printed values. More would make both
# hard to read.
SHOWN_MAX = 6
# The longest wait for an instrument at the shutdown. It equals the time that `open()` has by
# default.
COMMAND_S = 10


def announce(loaded: Loaded, device: Device, port: int, *, with_plot: bool) -> None:
    say(
        f"{loaded.path} runs {loaded.class_name} from {device.path}"
        + (f" at {loaded.link}" if loaded.link else "")
    )
    for note in loaded.notes:
        say(note)

    numbers = [
        name
        for name, keys in loaded.tags.items()
        if keys["type"] in ("f64", "i64") and keys.get("access") != "w"
    ]
    if with_plot and numbers and loaded.link:
        traces = ",".join(f"{loaded.path}/{tag}" for tag in numbers[:SHOWN_MAX])
        say(f"live plot: {web_ui(port)}/trends?of={traces}&window=1min")


def change_devices(
    folder: Folder, loader: Loader, port: int, named: dict[str, Device], removed: list[str]
) -> list[Loaded]:
    """Applies the command line. The list of devices gets each change only after it has
    succeeded.
    """
    for name in removed:
        loader.remove(name)
        folder.save({other: device for other, device in folder.devices().items() if other != name})

    results = []
    for name, device in named.items():
        try:
            results.append(loaded := loader.load(name, device))
        except ConfigError as error:
            raise ConfigError(f"{device.path} was not loaded:\n{error}") from None
        folder.save(folder.devices() | {name: device})
        announce(loaded, device, port, with_plot=True)
    return results


class Session:
    def __init__(self, program: str, folder: Folder, port: int) -> None:
        self._folder = folder
        self._port = port
        write_current_python(folder.python, {saved_code.ROOT_VARIABLE: str(folder.root)})
        for marker in folder.drivers.glob("*/enabled"):
            marker.unlink()

        self._node = Node(program, folder, port, report.Log(folder.drivers).show)
        self._loader = Loader(folder, self._node.cli)
        self._lab = Lab(f"127.0.0.1:{port}", timeout=COMMAND_S)
        self._watches: dict[str, tuple[Device, Watch]] = {}
        self._errors: dict[str, str] = {}
        # The program for whose run each device's new version waits.
        self._waiting_for_run: dict[str, str] = {}
        self._paused: set[str] = set()
        self._values = report.Values()
        self._stored_version: int | None = None

    def start(self, named: dict[str, Device], removed: list[str]) -> None:
        """Its caller holds the edit lock."""
        self._node.form_site()
        shutdown.release_control(self._lab, self._node.cli)
        self._folder.publish_site_id(self._status().site_id)
        self._folder.publish_port(self._port)
        self._stored_version = 0
        listed = self._folder.devices()

        # A device with new options has no previous version to fall back on, so its error ends the
        # command.
        changed = {name: device for name, device in named.items() if listed.get(name) != device}
        self._watches = {
            name: (device, Watch(self._folder.root / device.path))
            for name, device in changed.items()
        }
        for name in self._loader.unlisted(listed):
            self._remove_unlisted(name)

        for loaded in change_devices(self._folder, self._loader, self._port, changed, removed):
            self._await_values(loaded)
        for name, device in self._folder.devices().items():
            if name not in changed:
                self._reload(name, device, is_first=True)
        self._loader.store_configuration(is_final=False)

    def _call(self, method: str) -> Message:
        return execute_plan(self._lab, lambda session: session.call(method))

    def _status(self) -> Message:
        return self._call("ClusterService/GetClusterStatus")

    def _remove_unlisted(self, name: str) -> None:
        """Removes a device that another command has taken off the list. If an interlock or an
        expression still reads it, the user needs the running node to correct that.
        """
        try:
            self._loader.remove(name)
        except (ConfigError, DeployFailed) as error:
            say(f"warning: {name} stays in the configuration, but will not be started:\n{error}")

    def poll(self) -> None:
        """Reloads saved files for a second, and then reports the values."""
        for _ in range(POLLS_PER_REPORT):
            time.sleep(POLL_S)
            self._node.check_is_running()
            with self._folder.editing():
                self._reload_saved()
        # A node that has exited is reported above.
        with contextlib.suppress(LabError, DeployFailed):
            self._follow_configuration()
            self._report_values()
            self._report_paused_work()

    def _follow_configuration(self) -> None:
        version = self._status().site_version
        if version == self._stored_version:
            return

        with self._folder.editing():
            devices = self._loader.store_configuration(is_final=False)
            self._stored_version = version

            # A user may have applied an old site file, which names other code than the saved one.
            for name, (device, _) in list(self._watches.items()):
                load = self._folder.last_load(name)
                if load and name in devices and load.copy not in ("", devices[name].get("digest")):
                    self._reload(name, device, is_first=False)

    def _reload_saved(self) -> None:
        listed = self._folder.devices()
        for name in self._watches.keys() - listed.keys():
            del self._watches[name]
            self._waiting_for_run.pop(name, None)
            if name in self._loader.unlisted(listed):
                self._remove_unlisted(name)
            else:
                say(f"{name} is removed")

        for name, device in listed.items():
            watched, watch = self._watches.get(name, (None, None))
            if watched != device or not watch:
                self._reload(name, device, is_first=True)
            elif watch.has_changed():
                self._reload(name, device, is_first=False)

    def _reload(self, name: str, device: Device, *, is_first: bool) -> None:
        watch = Watch(self._folder.root / device.path)
        self._watches[name] = device, watch
        was_waiting = name in self._waiting_for_run
        self._waiting_for_run.pop(name, None)
        saved = saved_code.saved_digest(self._folder.root / device.path)

        try:
            loaded = self._loader.load(name, device)
        except RunInProgress as reason:
            self._loader.enable(name)
            self._waiting_for_run[name] = reason.program
            if not was_waiting:
                say(f"{device.path} will be loaded after the run: {reason}")
        except (ConfigError, DeployFailed, OSError) as error:
            watch.include_libraries()
            self._errors[name] = str(error)
            self._folder.save_load(name, Load(saved, error=str(error) or type(error).__name__))

            outcome = (
                "its previous version keeps running"
                if self._loader.enable(name)
                else f"{name} does not run"
            )
            remedy = (
                ""
                if (self._folder.root / device.path).exists()
                else f"; to remove it, run `labkeeper dev --remove {name}`"
            )
            say(f"{device.path} was not loaded, and {outcome}:\n{error}{remedy}")
        else:
            if self._errors.pop(name, None) or loaded.is_changed or is_first:
                announce(loaded, device, self._port, with_plot=is_first)
                self._await_values(loaded)

    def _await_values(self, loaded: Loaded) -> None:
        if loaded.link:
            self._values.await_first(
                [f"{loaded.path}/{tag}" for tag in loaded.tags][:SHOWN_MAX], datetime.now(UTC)
            )

    def _report_values(self) -> None:
        readings = self._lab.read_all("**")
        for line in self._values.changes(readings.values()):
            say(line)
        for tag, reading in readings.items():
            _, program, last = tag.split("/")
            if last != "state" or not reading.is_good or reading.value == "running":
                continue

            for name, awaited in list(self._waiting_for_run.items()):
                if awaited == program:
                    with self._folder.editing():
                        self._reload(name, self._watches[name][0], is_first=False)

    def _report_paused_work(self) -> None:
        listed = self._call("OutageService/ListSuspendedWork").work
        paused = {work.name: work for work in listed if work.state == "paused"}
        for name in sorted(paused.keys() - self._paused):
            say(
                f"{paused[name].description}: paused, because {paused[name].cause}; to continue, "
                f"run `labkeeper outage resume {name}`"
            )
        self._paused = set(paused)

    def stop(self, *, leave_outputs: bool) -> bool:
        """Returns whether the lab was brought to rest, if that was needed."""
        has_control = self._node.is_running and self._loader.has_enabled_a_driver
        try:
            return (
                leave_outputs
                or not has_control
                or shutdown.bring_to_rest(self._lab, self._node.cli)
            )
        except (LabError, DeployFailed) as error:
            say(f"warning: the outputs may NOT be at their safe values: {error}")
            return False
        finally:
            try:
                self._store_final_configuration()
            finally:
                self._node.stop()

    def _store_final_configuration(self) -> None:
        if self._stored_version is None or not self._node.is_running:
            return

        # `driver deploy` warns if this has failed. The edit lock is not taken, because a process
        # that hangs with it must not delay the stop.
        with contextlib.suppress(ConfigError, DeployFailed, OSError):
            self._loader.store_configuration(is_final=True)
