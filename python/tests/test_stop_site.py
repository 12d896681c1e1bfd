"""Stops of a simulated Modbus device: without evidence, from another area, at a takeover, and
beside a node of version 0.3.
"""

import asyncio
import json
import time

import pytest
from conftest import LONG_LEASE, settled
from harness import Site, http, on_free_ports, released_program, until
from rigging import HEAD

import labkeeper
import labkeeper.aio
from labkeeper.ophyd import signal_rw

TARGET, HALT, PLAIN, KICK = (f"hall/axis/{name}" for name in ("target", "halt", "plain", "kick"))
MOVE_KEYS = 'stop = "halt"\ndone = "halted"\n'
# The axis never arrives. It is at rest once its stop register is set.
AXIS = f"""{HEAD}
[segments.annex]
[devices.axis]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "100ms"
timeout = "5s"
simulate = "bank"
[devices.axis.tags]
halt = {{ register = "holding:0", type = "u16", access = "w", action = true }}
halted = {{ register = "holding:0", type = "u16" }}
position = {{ register = "holding:1", type = "u16" }}
plain = {{ register = "holding:2", type = "u16", access = "rw" }}
kick = {{ register = "holding:3", type = "u16", access = "w", action = true }}
[devices.axis.tags.target]
register = "holding:4"
type = "u16"
access = "rw"
verify = {{ readback = "position", tolerance = 0, timeout = "1h" }}
{MOVE_KEYS}"""


def is_halted(site):
    return json.loads(http(site.plant.port, "GET", "/devices/axis/registers/holding/0?count=1")[1])[
        "values"
    ] == [1]


def start_ramp(lab, tag=PLAIN):
    command = lab.set(tag, 60_000, ramp_per_s=5)
    until(lambda: lab.command(command.id).state == "dispatched", "the ramp runs")
    return command


@pytest.fixture
def hall(tmp_path, monkeypatch):
    with Site(tmp_path, on_free_ports(AXIS), nodes=1, node_toml=LONG_LEASE, closed=True) as site:
        monkeypatch.setenv("LABKEEPER_CREDENTIALS", site.env["LABKEEPER_CREDENTIALS"])
        token, ca = (
            site.json("token", "create", "--site", "bob", "operator@segment/annex"),
            site.nodes["lab-a"].data / "keys/ca.crt",
        )
        with (
            settled(site) as site.lab,
            labkeeper.connect(
                site.endpoints, token=token["token"], ca=ca, timeout=60
            ) as site.neighbour,
        ):
            yield site


def test_stop_without_evidence_succeeds_only_for_what_it_has_stopped(hall):
    hall.lab.set(PLAIN, 5, wait="verified")
    hall.lab.run(KICK)
    for tag in (PLAIN, KICK):
        with pytest.raises(labkeeper.NotStopped, match="may still be moving"):
            hall.lab.stop(tag)
    ramp = start_ramp(hall.lab)
    assert hall.lab.stop(PLAIN) is False and hall.lab.command(ramp.id).state == "cancelled"
    assert "whether the device is at rest is not known" in hall.cli("stop", PLAIN)
    assert hall.json("stop", TARGET)["at_rest"] and is_halted(hall)


def test_bluesky_lets_a_plain_write_finish(hall, monkeypatch):
    monkeypatch.setattr("labkeeper.ophyd._move._ARRIVAL_S", 60)

    async def main():
        signal = signal_rw(labkeeper.aio.connect(hall.endpoints, timeout=60), int, PLAIN)
        await signal.connect()
        hall.plant.freeze()
        status = signal.set(5, timeout=60)
        await asyncio.to_thread(
            until, lambda: hall.lab.read(PLAIN).setpoint, "the setpoint is committed"
        )
        asyncio.get_running_loop().call_later(1, hall.plant.thaw)
        await signal.stop()
        await status

    asyncio.run(main())


def test_operator_of_another_area_stops_only_ramps(hall):
    move = hall.lab.set(TARGET, 9, wait="written")
    for call, tag in [
        (hall.neighbour.run, HALT),
        *((hall.neighbour.stop, tag) for tag in (TARGET, HALT, PLAIN, KICK)),
    ]:
        with pytest.raises(labkeeper.Rejected, match="LAB8004"):
            call(tag)
    assert hall.lab.command(move.id).state == "written"
    ramps = [start_ramp(hall.lab, tag) for tag in (PLAIN, TARGET)]
    hall.neighbour.stop(PLAIN)
    with pytest.raises(labkeeper.NotStopped, match="halt was not run"):
        hall.neighbour.ramp(TARGET).stop()
    assert [hall.lab.command(ramp.id).state for ramp in ramps] == [
        "cancelled"
    ] * 2 and not is_halted(hall)


def test_cancelled_restore_stops_its_move(hall):
    hall.lab.save_preset("far", rows={TARGET: 9})
    restore = hall.lab.restore_preset("far", wait=False)
    until(lambda: hall.lab.read(TARGET).value == 9, "the move has started")
    with pytest.raises(
        labkeeper.Rejected, match="the restore is cancelled, but a move was not stopped"
    ):
        hall.neighbour.cancel_restore(restore)
    assert not is_halted(hall)
    hall.lab.cancel_restore(restore)
    until(lambda: is_halted(hall), "the axis is stopped")
    assert hall.lab.read(TARGET).setpoint.state == "cancelled"


def test_rest_from_before_the_move_does_not_confirm_a_stop(hall):
    began = time.monotonic()
    hall.lab.set(TARGET, 9, wait="written")
    assert hall.lab.stop(TARGET) and time.monotonic() - began > 0.9


def test_readback_on_its_way_to_the_safe_value_verifies_nothing(hall):
    door = (
        f'safe = 0\n[interlocks.door]\nstage = "interlock"\nrequire = "{PLAIN} == 0"\n'
        f'max_age = "1m"\ntags = ["{TARGET}"]\n'
    )
    hall.apply(hall.text.replace(MOVE_KEYS, door))
    move = until(
        lambda: hall.lab.set(TARGET, 9, wait="written", check=False), "the setpoint is accepted"
    )
    hall.write_register("axis", 2, 1)
    until(lambda: hall.lab.measure(TARGET).value == 0, "the safe value is written")
    hall.write_register("axis", 1, 9)
    with pytest.raises(labkeeper.VerifyFailed, match="interlock door"):
        hall.lab.command(move.id, wait="verified", check=True)


def test_done_tag_with_labels_needs_equals(hall):
    with pytest.raises(AssertionError, match="has labels"):
        hall.apply(
            hall.text.replace("halted = {", 'halted = { labels = { 0 = "idle", 1 = "moving" },')
        )


def test_cancel_of_a_move_is_refused_and_names_the_stop(hall):
    with pytest.raises(labkeeper.Rejected, match="labkeeper stop TAG"):
        hall.lab.set(TARGET, 9, wait="written").cancel()


def test_next_owner_sends_a_stop_and_does_not_repeat_the_move(tmp_path):
    # The stop must be committed before the lease ends.
    with (
        Site(
            tmp_path, on_free_ports(AXIS + 'takeover = "reassert"\n'), node_toml=LONG_LEASE
        ) as site,
        settled(site) as lab,
    ):
        move = lab.set(TARGET, 9, wait="written")
        site.wait_for_sessions()
        # With the device's long timeout, the takeover outlasts the default deadline of a command.
        site.owner("hall").kill()
        site.write_register("axis", 4, 3)
        assert lab.stop(TARGET) and is_halted(site)
        lab.set(PLAIN, 1, wait="verified")
        assert (lab.command(move.id).state, lab.measure(TARGET).value) == ("cancelled", 3)


def test_lost_lease_stops_a_move_which_its_echo_does_not_verify(tmp_path):
    text = on_free_ports(
        AXIS.replace("simulate =", 'on_lease_loss = "safe"\nsimulate =').replace(
            '"position"', '"target"'
        )
    )
    with (
        Site(
            tmp_path, text, node_toml='[timing]\nlease = "9s"\nwrite_timeout = "2s"\nguard = "3s"'
        ) as site,
        settled(site) as lab,
    ):
        move = lab.set(TARGET, 9, wait="written")
        others = set(site.nodes.values()) - {site.owner("hall")}
        for other in others:
            other.freeze()
        until(lambda: is_halted(site), "the axis is stopped")
        for other in others:
            other.thaw()
        until(lambda: "stop accepted: target" in site.cli("audit", "ls"), "the stop is audited")
        assert lab.command(move.id, wait="verified").state == "verify_failed"


def test_mixed_site_stops_ramps_and_claims_no_other_stop(tmp_path):
    site = Site(tmp_path, on_free_ports(AXIS.replace(MOVE_KEYS, "")), nodes=2, node_toml=LONG_LEASE)
    old, new = site.nodes.values()
    old.program = released_program("0.3.0")
    with site, settled(site) as lab:
        lab.set(TARGET, 9, wait="written")
        (tmp_path / "moves.toml").write_text(site.text + MOVE_KEYS)
        for node in (old, new):
            with pytest.raises(AssertionError, match=r"LAB3032.*may still be moving"):
                site.cli("stop", TARGET, "--endpoint", node.endpoint)
            with pytest.raises(AssertionError, match=r"LAB4015.*tags\.target\.stop"):
                site.cli("site", "apply", tmp_path / "moves.toml", "--endpoint", node.endpoint)
        ramp = start_ramp(lab)
        assert not site.json("stop", PLAIN, "--endpoint", new.endpoint)["at_rest"]
        assert lab.command(ramp.id, wait="verified").state == "cancelled"
        ramp = start_ramp(lab)
        new.kill()
        with pytest.raises(labkeeper.NotStopped, match=r"too old.*its ramp is being stopped"):
            lab.stop(PLAIN)
        assert lab.command(ramp.id, wait="verified").state == "cancelled"
