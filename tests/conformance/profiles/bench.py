"""One node on loopback, with a device, an instrument and an interlock for each case."""

import contextlib
import os
import traceback
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from harness import PROGRAM, Process, free_port
from rig.configuration import INTERLOCK, to_toml
from rig.device import Command
from rig.servers import Keys
from rig.site import SLOW_TIMING, Client, NodeApi
from rig.waiting import TIMEOUT_S, expect

from .protocols import RtuModel
from .subject import Case

TIMING = {"timeout": f"{TIMEOUT_S}s"}


class Doors(RtuModel):
    """A PLC with the input of each interlock."""

    def __init__(self, count: int) -> None:
        super().__init__()
        self.is_open = [False] * count

    def registers(self) -> dict[int, int]:
        return dict(enumerate(self.is_open))


class Reading(NamedTuple):
    value: Any
    quality: str
    why: str


def _reading(status: Keys) -> Reading:
    sample = status.get("sample") or {}
    [(kind, value)] = (sample.get("value") or {"": None}).items()
    if kind in ("integer", "unsigned"):
        value = int(value)

    quality = sample.get("refinedQuality") or sample.get("quality", "")
    return Reading(value, quality.removeprefix("QUALITY_").lower(), status.get("why", ""))


class Device:
    """The things that a user does with the device of one case."""

    def __init__(self, site: Client, case: Case, doors: Doors, number: int) -> None:
        self.site, self.case, self.subject = site, case, case.subject
        self.model = case.model()
        self.name = f"device-{number}"
        self._doors, self._number = doors, number

    def path(self, tag: str) -> str:
        return f"bench/{self.name}/{tag}"

    def send(self, tag: str, value: float | None = None, **more: Any) -> Command:
        return Command(self.site, self.path(tag), value, **more)

    def set(self, tag: str, value: float) -> None:
        """Sets a value, which must be verified."""
        self.send(tag, value).expect("verified")

    def set_all(self) -> None:
        """Gives each setpoint of the subject its value, which must reach the instrument."""
        for tag, value, attribute in self.subject.setpoints:
            self.set(tag, value)
            assert getattr(self.model, attribute) == pytest.approx(value), f"{tag} is verified"

    def trip(self) -> None:
        self._doors.is_open[self._number] = True
        self.site.expect_interlock(self.name, "tripped")

    def statuses(self) -> dict[str, Keys]:
        # All devices share this request, because one for each would overload the node.
        rows = self.site.view("tags?selector=**").get("tags", ())
        prefix = self.path("")
        return {row["tag"].removeprefix(prefix): row for row in rows}

    def status(self, tag: str) -> Keys:
        return self.statuses().get(tag, {})

    def reading(self, tag: str) -> Reading:
        return _reading(self.status(tag))

    def expect_readings(self, **values: object) -> None:
        """Waits until the tags have these values, with good quality."""

        def wrong_readings() -> dict[str, Reading]:
            statuses = self.statuses()
            readings = {tag: _reading(statuses.get(tag, {})) for tag in values}
            return {
                tag: reading
                for tag, reading in readings.items()
                if reading.quality != "good" or reading.value != pytest.approx(values[tag])
            }

        expect(f"the tags read {values}", wrong_readings, lambda wrong: not wrong)

    def expect_quality(self, tag: str, quality: str) -> Reading:
        """`quality` can also be a prefix, such as "bad"."""
        return expect(
            f"{tag} is {quality}",
            lambda: self.reading(tag),
            lambda seen: seen.quality.startswith(quality),
        )

    def expect_unmet(self, tag: str, remedy: str) -> None:
        """Waits until a requirement makes a tag bad, and an alarm says so."""
        expect(
            f"{tag} is bad, with the remedy {remedy!r}",
            lambda: self.reading(tag),
            lambda seen: seen.quality == "bad_no_value" and remedy in seen.why,
        )
        self.expect_alarm("system/requirement")
        assert self.path("comm-fault") not in self.alarms()

    def expect_priorities(self, priorities: dict[str, str]) -> None:
        """Waits for several alarms, which must have these priorities."""
        assert {name: self.expect_alarm(name)["priority"] for name in priorities} == priorities

    def expect_state(self, **values: object) -> None:
        """Waits for the instrument's own state."""
        expect(
            f"the instrument has {values}",
            lambda: {name: getattr(self.model, name) for name in values},
            lambda state: state == pytest.approx(values),
        )

    def expect_lost(self, tag: str) -> None:
        expect(
            f"the setpoint of {tag} is shown as lost",
            lambda: self.status(tag).get("setpoint", {}),
            lambda setpoint: setpoint.get("lost"),
        )

    def expect_alarm(self, name: str, *, active: bool = True) -> Keys:
        """Waits for an alarm such as "pressure/high" or "system/not-safe"."""
        is_system = name.startswith("system/")
        full_name = f"{name}/{self.name}" if is_system else self.path(name)
        return self.site.expect_alarm(full_name, active=active)

    def alarms(self) -> list[str]:
        """Returns the device's alarms that are active or unacknowledged."""
        names = [row["alarm"] for row in self.site.view("alarms").get("alarms", ())]
        return [name for name in names if self.name in name.split("/")]

    def await_polls(self, count: int = 3) -> None:
        """Waits for further polls. A check calls this before it asserts that something has not
        happened.
        """
        identify = self.subject.keys.get("line", {}).get("identify", {}).get("ask", "")
        unpolled = {identify.encode(), b"SYST:ERR?", b"\x05"}
        with self.model.lock:
            before = self.model.requests.copy()

        def polls() -> int:
            with self.model.lock:
                new = self.model.requests - before
            return max((new[request] for request in new.keys() - unpolled), default=0)

        expect(f"{count} polls have passed", polls, lambda seen: seen > count)

    def protected_tags(self) -> list[str]:
        tags = self.subject.keys["tags"]
        declared = [name for name, keys in tags.items() if "safe" in keys or "stop" in keys]
        return list(self.case.protects) or declared


def _site_file(devices: list[Device], doors: Doors) -> str:
    door_tags, interlocks = {}, {}
    tables: Keys = {}
    for number, device in enumerate(devices):
        address = f"127.0.0.1:{device.model.port}"
        keys = {
            "segment": "bench",
            "profile": device.subject.profile,
            "address": address,
        }
        tables[device.name] = keys | TIMING | device.case.keys

        door_tags[device.name] = {"register": f"holding:{number}", "type": "u16"}
        if protected := device.protected_tags():
            interlocks[device.name] = INTERLOCK | {
                "require": f"bench/doors/{device.name} == 0",
                "tags": [device.path(tag) for tag in protected],
            }

    tables["doors"] = TIMING | {
        "segment": "bench",
        "driver": "modbus-rtu",
        "address": f"127.0.0.1:{doors.port}",
        "tags": door_tags,
    }
    site = {
        "site": {"name": "Profiles"},
        "segments": {"bench": {}},
        "devices": tables,
        "interlocks": interlocks,
    }
    profiles = {device.subject.profile: device.subject.text for device in devices}
    return "\n".join([to_toml(site), *profiles.values()])


@contextlib.contextmanager
def single_node(directory: Path) -> Iterator[Client]:
    process = Process(PROGRAM, directory / "node", {"PATH": os.environ["PATH"]})
    api = NodeApi("bench", process.endpoint, f"127.0.0.1:{free_port()}")
    keys = {
        "node": {"name": api.name, "data_dir": "data", "reach": ["*"]},
        "listen": {"grpc": api.grpc, "http": api.http},
        "timing": SLOW_TIMING,
    }
    (process.dir / "node.toml").write_text(to_toml(keys))
    process.arguments = ["node", "--config", process.dir / "node.toml"]

    process.start()
    try:
        site = Client(api, directory)
        site.must("cluster", "init")
        yield site
    finally:
        process.kill()


def _failure(device: Device) -> str:
    try:
        if device.protected_tags():
            device.site.expect_interlock(device.name, "healthy")
        device.case.body(device, device.model)
    except Exception:
        return f"{traceback.format_exc()}It is {device.name}, with the logs in {device.site.dir}"

    return ""


def run(cases: list[Case], directory: Path) -> dict[str, str]:
    """Runs the cases at the same time. Returns the failure of each, or an empty text."""
    with contextlib.ExitStack() as stack:
        site = stack.enter_context(single_node(directory))
        doors = Doors(len(cases))
        devices = [Device(site, case, doors, number) for number, case in enumerate(cases)]

        for model in (doors, *(device.model for device in devices)):
            model.start(directory / f"model-{model.port}")
            stack.callback(model.close)

        (directory / "site.toml").write_text(_site_file(devices, doors))
        site.must("site", "apply", directory / "site.toml", "--yes")

        with ThreadPoolExecutor(len(devices)) as pool:
            failures = list(pool.map(_failure, devices))

    return {case.name: failure for case, failure in zip(cases, failures, strict=True)}
