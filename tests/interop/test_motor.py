"""An imported motor record: its arrival, and its stop from each client and from an interlock."""

import json
import tomllib

import peers
import pytest
from caproto.sync import client
from harness import until
from support import reading, running_site

import labkeeper

pytestmark = pytest.mark.quick

MOTOR = "hall/dev/mtr1"
# The acceleration of another motor stands in for a door switch.
INTERLOCK = f"""
[devices.dev.tags.door]
pv = "sim:mtr2.ACCL"
type = "f64"
[interlocks.door]
stage = "interlock"
require = "hall/dev/door < 5"
max_age = "1m"
tags = ["{MOTOR}"]
"""


def get(field):
    return client.read(f"sim:mtr1.{field}", timeout=30, repeater=False).data[0]


def put(pv, value):
    client.write(f"sim:{pv}", value, notify=True, timeout=30, repeater=False)


@pytest.fixture
def site(tmp_path, monkeypatch):
    with peers.MotorIoc(tmp_path / "ioc") as ioc, running_site(tmp_path, "") as site:
        monkeypatch.setenv("EPICS_CA_ADDR_LIST", ioc.endpoint)
        until(lambda: get("HLM") == 10, "the simulation has started")
        site.file, names = tmp_path / "imported.toml", tmp_path / "names.txt"
        site.file.write_text(ioc.site_toml('poll = "100ms"\ntimeout = "5s"', with_tags=False))
        names.write_text("sim:mtr1 sim:mtr1.RBV")
        site.cli("site", "import", site.file, "--epics", names, "--writable")
        site.text = site.file.read_text()
        site.apply(site.text)
        reading(site.lab, MOTOR)
        yield site


def start_move(site):
    """Starts a move that takes a quarter of an hour."""
    put("mtr1.VELO", 0.01)
    command = until(
        lambda: site.lab.set(MOTOR, 9, wait="written", check=False), "the setpoint is accepted"
    )
    until(lambda: get("DMOV") == 0, "the motor moves")
    return command


def test_imported_motor_is_verified_at_its_target(site):
    tags = tomllib.loads(site.text)["devices"]["dev"]["tags"]
    assert sorted(tags) == ["mtr1", "mtr1_dmov", "mtr1_rbv", "mtr1_stop"]
    assert (tags["mtr1"]["verify"]["readback"], tags["mtr1"]["done"], tags["mtr1"]["stop"]) == (
        "mtr1_rbv",
        "mtr1_dmov",
        "mtr1_stop",
    )
    site.lab.set(MOTOR, 0.5, wait="verified")
    assert (get("DMOV"), get("RBV")) == (1, 0.5)
    site.lab.stop(MOTOR)
    assert site.lab.read(MOTOR).setpoint.state == "verified"


def test_stop_passes_a_control_lock_and_cancels_the_setpoint(site):
    with site.lab.control("device/dev", reason="a scan"):
        command = start_move(site)
        assert json.loads(site.cli("stop", MOTOR, "--as", "bob", "--json"))["tag"] == MOTOR
    assert get("DMOV") == 1
    assert "stopped by bob" in site.lab.command(command.id).error.message


def test_stop_directly_after_a_setpoint_is_not_lost(site):
    put("mtr1.VELO", 0.01)
    for target in (7, 8, 9):
        site.lab.set(MOTOR, target, wait="written")
        assert site.lab.stop(MOTOR) and get("VAL") < target


def test_stop_of_a_ramp_stops_a_motor_that_lags(site):
    put("mtr1.VELO", 0.00001)
    site.lab.set(MOTOR, 9, ramp_per_s=0.02)
    until(lambda: get("DMOV") == 0, "the motor moves")
    assert site.lab.ramp(MOTOR).stop().state == "cancelled"
    assert get("DMOV") == 1


def test_stop_fails_if_the_motor_continues(site):
    start_move(site)
    site.apply(site.text.replace("mtr1.STOP", "mtr2.STOP"))
    with pytest.raises(labkeeper.NotStopped):
        site.lab.stop(MOTOR, timeout=10)
    site.apply(site.text.replace('stop = "mtr1_stop"', ""))
    with pytest.raises(labkeeper.NotStopped, match="its own stop action"):
        site.lab.stop(MOTOR)
    assert get("DMOV") == 0


def test_interlock_stops_every_move(site):
    site.apply(site.text + INTERLOCK)
    command = start_move(site)
    put("mtr2.ACCL", 9)
    until(
        lambda: get("DMOV") == 1 and site.lab.command(command.id).state == "cancelled",
        "the move is stopped",
    )
    put("mtr1", 8)
    until(lambda: get("VAL") < 8 and get("DMOV") == 1, "the move of another client is stopped")


def test_interlock_stops_a_move_before_it_writes_the_safe_value(site):
    site.apply(
        site.text.replace('stop = "mtr1_stop"', 'stop = "mtr1_stop"\nsafe = 0.0') + INTERLOCK
    )
    start_move(site)
    until(lambda: get("RBV") > 0, "the motor has left its safe position")
    put("mtr1.VELO", 1)
    put("mtr2.ACCL", 9)
    until(lambda: get("RBV") == 0, "the motor is at its safe position")
