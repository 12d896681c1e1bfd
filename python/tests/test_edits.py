"""Configuration edits, judged at a Modbus gateway whose units share one connection."""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from conftest import LONG_LEASE, settled
from harness import Site, until
from modbus_gateway import Gateway, running_gateway
from rigging import good

KNOB, RAMP, HEATER = range(3)
OVEN = """
[devices.oven]
segment = "hall"
driver = "modbus-tcp"
address = "GATEWAY"
unit_id = 1
poll = "50ms"
timeout = "20s"
tags.knob = { register = "holding:0", type = "u16", access = "rw", safe = 0, takeover = "safe" }
tags.ramp = { register = "holding:1", type = "u16", access = "rw", ramp = 20 }
tags.heater = { register = "holding:2", type = "u16", access = "w", safe = 0 }
"""
GAUGE = """
[devices.gauge]
segment = "hall"
driver = "modbus-tcp"
address = "GATEWAY"
unit_id = 2
poll = "60ms"
timeout = "20s"
tags.level = { register = "holding:0", type = "u16", scale = 2 }
"""
INTERLOCK = """
[interlocks.full]
stage = "protect"
require = "hall/gauge/level < 100"
max_age = "60s"
tags = ["hall/oven/heater"]
"""


class Hall(Site):
    def __init__(self, directory: Path, gateway: Gateway, nodes: int) -> None:
        super().__init__(
            directory, gateway.site_toml(OVEN + GAUGE), nodes=nodes, node_toml=LONG_LEASE
        )
        self.gateway, self.draft = gateway, directory / "draft.toml"

    def edit(self, devices: str) -> dict[str, str]:
        """Applies a configuration, and returns its interruptions by device."""
        self.draft.write_text(self.gateway.site_toml(devices))
        result = self.json("site", "apply", self.draft)
        return {entry["device"]: entry["description"] for entry in result.get("interruptions", ())}


@pytest.fixture
def hall(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Hall]:
    with (
        running_gateway() as gateway,
        Hall(tmp_path, gateway, getattr(request, "param", 1)) as hall,
        settled(hall) as hall.lab,
    ):
        yield hall


def test_edits_of_a_neighbour_and_of_interlocks_leave_a_device_alone(hall: Hall) -> None:
    lab, gateway, steps = hall.lab, hall.gateway, hall.gateway.writes[1, RAMP]
    lab.set("hall/oven/knob", 7, wait="verified")
    lab.set("hall/oven/heater", 9, wait="written")
    lab.set("hall/oven/ramp", 60_000, wait="committed")
    in_yard = GAUGE.replace('"hall"', '"yard"')
    for others, interrupted, segment, level in [
        (GAUGE + INTERLOCK, [], "hall", 10),
        (GAUGE.replace("scale = 2", "scale = 3") + INTERLOCK, ["gauge"], "hall", 15),
        (in_yard, ["gauge"], "yard", 10),
        (GAUGE.replace("scale = 2", "scale = 4"), ["gauge"], "hall", 20),
    ]:
        assert list(hall.edit(OVEN + others)) == interrupted
        good(lab, f"{segment}/gauge/level", lambda value, level=level: value == level)
        known = len(steps)
        until(lambda known=known: len(steps) > known + 1, "the ramp continues")
    assert gateway.connections[0] == "open"
    assert (gateway.writes[1, KNOB], gateway.writes[1, HEATER]) == ([7], [9])
    sent = list(steps)
    assert sent == sorted(sent)
    assert all(unit == 1 for unit, _ in gateway.writes)
    until(
        lambda: lab.history("hall/oven/ramp").to_pandas().value.max() > sent[-1],
        "the history continues",
    )
    values = lab.history("hall/oven/ramp").to_pandas().value.reset_index(drop=True)
    # A gap or a bad sample would be NaN.
    assert values.loc[
        values.first_valid_index() : values.last_valid_index()
    ].is_monotonic_increasing
    assert values.min() == 0


def test_changed_device_gets_its_takeover_policy_and_resumes_its_ramp(hall: Hall) -> None:
    gateway, steps = hall.gateway, hall.gateway.writes[1, RAMP]
    hall.lab.set("hall/oven/knob", 7, wait="verified")
    hall.lab.set("hall/oven/ramp", 60_000, wait="committed")
    until(lambda: steps, "the ramp has started")
    assert hall.edit(OVEN.replace("50ms", "70ms")) == {
        "gauge": "it is removed",
        "oven": (
            "its driver restarts and reconnects; the command for ramp pauses; the takeover policy "
            "applies to knob"
        ),
    }
    until(lambda: gateway.writes[1, KNOB] == [7, 0], "the knob is safe")
    known = len(steps)
    until(lambda: len(steps) > known + 1, "the ramp continues")
    assert gateway.connections == ["closed", "open"]


def test_tripped_interlock_forces_the_new_register_of_a_changed_output(hall: Hall) -> None:
    hall.edit(OVEN + GAUGE + INTERLOCK)
    hall.gateway.values[2, 0] = 90
    until(lambda: 0 in hall.gateway.writes[1, HEATER], "the heater is safe")
    hall.edit(OVEN.replace("holding:2", "holding:9") + GAUGE + INTERLOCK)
    until(lambda: 0 in hall.gateway.writes[1, 9], "the new output is safe")


def test_restarted_segment_has_the_edited_devices(hall: Hall) -> None:
    hall.edit(OVEN + GAUGE.replace("scale = 2", "scale = 3"))
    good(hall.lab, "hall/gauge/level", lambda value: value == 15)
    hall.cli("tree", "restart", "lab-a/ownership/segments/hall")
    until(lambda: len(hall.gateway.connections) == 2, "the segment has restarted")
    hall.gateway.values[2, 0] = 6
    good(hall.lab, "hall/gauge/level", lambda value: value == 18)


@pytest.mark.parametrize("hall", [2], indirect=True)
def test_handover_and_clean_stop_close_the_connection_in_order(hall: Hall) -> None:
    hall.wait_for_sessions()
    hall.cli("cluster", "drain", "lab-a")
    hall.cli("cluster", "undrain", "lab-a")
    hall.cli("cluster", "drain", "lab-b")
    hall.lab.set("hall/oven/knob", 7, wait="verified")
    count = len(hall.gateway.connections)
    hall.nodes["lab-a"]._signal(signal.SIGTERM)
    until(lambda: "open" not in hall.gateway.connections[:count], "all connections have ended")
    assert count > 1
    assert hall.gateway.connections[:count] == ["closed"] * count


@pytest.mark.parametrize("hall", [2], indirect=True)
def test_plan_names_the_devices_of_a_segment_that_gets_another_home(hall: Hall) -> None:
    (standby,) = (name for name, node in hall.nodes.items() if node is not hall.owner("hall"))
    hall.draft.write_text(
        hall.text.replace('"off"', '"30s"').replace(
            "[segments.hall]", f'[segments.hall]\nhome = "{standby}"'
        )
    )
    expected = [
        {"device": device, "description": f"it restarts when its segment moves to {standby}"}
        for device in ("gauge", "oven")
    ]
    until(
        lambda: hall.json("site", "plan", hall.draft).get("interruptions") == expected,
        "the plan names both devices",
    )


def test_plan_says_that_a_removed_device_continues_its_move(hall: Hall) -> None:
    stage = OVEN.replace(
        'takeover = "safe"', 'verify = { readback = "ramp", tolerance = 0, timeout = "10m" }'
    )
    hall.edit(stage + GAUGE)
    hall.lab.set("hall/oven/knob", 7, wait="written")
    assert hall.edit(GAUGE) == {
        "oven": (
            "it is removed; the command for knob is cancelled, and the device continues to its "
            "setpoint"
        )
    }
