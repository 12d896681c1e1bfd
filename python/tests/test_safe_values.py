"""Safe values under real nodes. The heater's own state decides."""

import contextlib
import json
import re
from pathlib import Path

import pytest
from conftest import LONG_LEASE
from harness import Site, until
from rigging import HEAD, good, running, state_of, tool

import labkeeper
from labkeeper.driver._code import Code
from labkeeper.driver._site_file import tags, update_site

CODE = Code(Path(__file__).parent / "heaters")
POWER = "hall/heater/power"
# On a loaded machine, the default timing causes elections, and these would end a lease too early.
SLOW_ELECTIONS = '[timing]\nheartbeat = "250ms"\nelection_timeout = ["1s", "1500ms"]\n'
INTERLOCK = (
    '[interlocks.door]\nstage = "interlock"\nrequire = "hall/door/closed"\nmax_age = "5m"\n'
    f'tags = ["{POWER}"]\n'
)


@pytest.fixture(scope="module")
def env(tmp_path_factory):
    env = {"LABKEEPER_DRIVERS": str(tmp_path_factory.mktemp("drivers"))}
    tool("install", CODE.folder, **env)
    return env


@pytest.fixture
def start(tmp_path, env):
    (tmp_path / "writes").write_text("50\n")
    with contextlib.ExitStack() as stack:

        def start(nodes=1, timing=LONG_LEASE, edit=str, **heater_keys):
            text = HEAD
            keys = {
                "segment": "hall",
                "driver": "python",
                "code": CODE.title,
                "digest": CODE.digest(),
                "link": "own",
            }
            keys |= {"poll": "200ms", "timeout": "20s", "settings": {"folder": str(tmp_path)}}
            for cls, more in [("Door", {}), ("Heater", heater_keys)]:
                text, _ = update_site(
                    text, cls.lower(), keys | {"class": cls} | more, tags(CODE.load(cls))
                )
            site = stack.enter_context(
                Site(tmp_path, edit(text + INTERLOCK), nodes=nodes, env=env, node_toml=timing)
            )
            wait_until_healthy(site)
            return site, stack.enter_context(labkeeper.Lab(site.endpoints, actor="ann", timeout=30))

        yield start


def wait_until_healthy(site):
    until(
        lambda: (
            json.loads(site.cli("interlocks", "ls", "--json"))["interlocks"][0]["state"]
            == "healthy"
        ),
        "the interlock is healthy",
    )


def power(folder):
    return float((folder / "writes").read_text().split()[-1])


def trip(folder):
    (folder / "open").touch()
    until(lambda: power(folder) == 0, "the heater is off")


def active(lab, kind):
    return next(
        (alarm for alarm in lab.alarms() if alarm.name == f"system/{kind}/heater" and alarm.active),
        None,
    )


def test_driver_that_never_completes_a_reading_gets_its_safe_value(start, tmp_path):
    (tmp_path / "crashes").touch()
    start()
    trip(tmp_path)


def test_quarantined_output_is_alarmed_until_its_readback_is_safe(start, tmp_path):
    site, lab = start()
    good(lab, POWER)
    bus = re.search(r'"path": "([^"]*heater[^"]*)"', site.cli("tree", "--json"))[1]
    site.cli("tree", "quarantine", f"lab-a/{bus}")
    until(lambda: active(lab, "quarantined"), "the driver is quarantined")
    (tmp_path / "stuck").touch()
    (tmp_path / "open").touch()
    assert until(lambda: active(lab, "not-safe"), "the alarm is raised").priority == "high"
    (tmp_path / "stuck").unlink()
    until(lambda: not active(lab, "not-safe"), "the alarm is cleared")
    assert power(tmp_path) == 0
    assert active(lab, "quarantined")


def test_safe_value_interrupts_an_action_that_blocks_the_driver(start, tmp_path):
    _, lab = start()
    good(lab, POWER)
    baking = lab.run("hall/heater/bake", wait="committed")
    until((tmp_path / "baking").exists, "the action runs")
    trip(tmp_path)
    with pytest.raises(labkeeper.OutcomeUnknown, match="blocked a safe value"):
        baking.wait(30, until="written")


@pytest.mark.parametrize("is_taken_over", [False, True])
def test_ramp_that_was_paused_during_a_trip_does_not_undo_the_safe_value(
    start, tmp_path, is_taken_over
):
    site, lab = start()
    good(lab, POWER)
    ramp = lab.set(POWER, 5_000, ramp_per_s=1, wait="committed")
    until(lambda: power(tmp_path) > 50, "the ramp runs")
    site.cli("ramp", "hold", POWER)
    # This reading follows the last step, which must not meet the trip.
    lab.measure(POWER)
    trip(tmp_path)
    until(
        lambda: site.json("interlocks", "ls")["interlocks"][0]["state"] == "tripped",
        "the trip is reported",
    )
    (tmp_path / "open").unlink()
    wait_until_healthy(site)
    if is_taken_over:
        site.nodes["lab-a"].kill()
        site.nodes["lab-a"].start()
        good(lab, POWER)
    with pytest.raises(AssertionError, match="no ramp in progress"):
        site.cli("ramp", "resume", POWER)
    until(
        lambda: lab.command(ramp.id).state == "failed" or power(tmp_path),
        "the ramp fails or continues",
    )
    assert power(tmp_path) == 0


def test_action_from_before_a_trip_does_not_undo_the_safe_value(start, tmp_path):
    site, lab = start()
    good(lab, POWER)
    annealing = lab.run("hall/heater/anneal", wait="committed")
    until(lambda: power(tmp_path) == 40, "the action heats")
    trip(tmp_path)
    until(lambda: "set to its safe value" in site.cli("audit", "ls"), "the trip is committed")
    (tmp_path / "open").unlink()
    wait_until_healthy(site)
    (tmp_path / "go").touch()
    with pytest.raises(labkeeper.OutcomeUnknown, match="interlock door"):
        annealing.wait(30, until="written")
    assert power(tmp_path) == 0


def test_reading_from_before_the_trip_does_not_replace_the_safe_write(start, tmp_path):
    (tmp_path / "writes").write_text("0\n")
    _, lab = start(poll="1h")
    good(lab, POWER)
    (tmp_path / "writes").write_text("50\n")
    trip(tmp_path)


def test_safe_value_outlasts_a_short_trip_and_is_audited_without_a_response(start, tmp_path):
    site, lab = start()
    good(lab, POWER)
    for name in ("busy", "mute", "open"):
        (tmp_path / name).touch()
    until(
        lambda: site.json("interlocks", "ls")["interlocks"][0]["state"] == "tripped",
        "the interlock trips",
    )
    (tmp_path / "open").unlink()
    wait_until_healthy(site)
    (tmp_path / "busy").unlink()
    until(lambda: "set to its safe value" in site.cli("audit", "ls"), "the write is audited")
    assert power(tmp_path) == 0


def protect(text):
    text = text.replace('stage = "interlock"', 'stage = "protect"')
    return re.sub(
        r"(safe = [\d.]+)(\n?)",
        lambda found: f'{found[1]}{found[2] or ", "}takeover = "reassert"{found[2]}',
        text,
    )


def die_after_safe_write(site, lab, folder):
    """Leaves the same state as an owner that has written the safe value, and has reported
    nothing.
    """
    pid = good(lab, "hall/heater/pid")
    site.nodes["lab-a"].kill()
    until(lambda: state_of(pid) == "Z", "the driver has ended")
    (folder / "writes").write_text("0\n")
    site.nodes["lab-a"].start()


@pytest.mark.parametrize("is_ramp", [False, True])
def test_output_stays_off_after_a_trip_that_was_never_reported(start, tmp_path, is_ramp):
    site, lab = start(edit=protect)
    good(lab, POWER)
    command = lab.set(POWER, 5_000, ramp_per_s=1 if is_ramp else None, wait="committed")
    until(
        lambda: lab.command(command.id).state == ("dispatched" if is_ramp else "verified"),
        "the heater is on",
    )
    die_after_safe_write(site, lab, tmp_path)
    until(lambda: power(tmp_path) or active(lab, "switched-off"), "a user is told, or it heats")
    wait_until_healthy(site)
    assert lab.command(command.id, wait="verified").state == ("failed" if is_ramp else "verified")
    assert set(map(float, (tmp_path / "writes").read_text().split())) == {0}
    lab.set(POWER, 20, wait="verified")


def test_output_at_its_safe_value_forces_no_other_output(start, tmp_path):
    site, lab = start(
        edit=lambda text: protect(text).replace(f'["{POWER}"]', f'["{POWER}", "hall/heater/fan"]')
    )
    good(lab, POWER)
    lab.set(POWER, 70, wait="verified")
    die_after_safe_write(site, lab, tmp_path)
    until(lambda: active(lab, "setpoint-lost"), "the alarm is raised")
    wait_until_healthy(site)
    assert (power(tmp_path), good(lab, "hall/heater/fan")) == (0, 1)


def test_ramp_does_not_restart_from_a_safe_value_that_was_never_reported(start, tmp_path):
    site, lab = start(
        edit=lambda text: text.replace("[site]\n", "[site]\nresume_unattended = true\n")
    )
    good(lab, POWER)
    ramp = lab.set(POWER, 5_000, ramp_per_s=1, wait="committed")
    until(lambda: lab.command(ramp.id).state == "dispatched", "the ramp runs")
    die_after_safe_write(site, lab, tmp_path)
    until(
        lambda: lab.command(ramp.id).state == "failed" or power(tmp_path),
        "the ramp fails or continues",
    )
    assert power(tmp_path) == 0


def test_ramp_that_is_found_at_its_safe_value_waits_for_an_operator(start, tmp_path):
    site, lab = start()
    good(lab, POWER)
    # The safe value is the start of this new ramp, so its position alone would pass the check.
    lab.set(POWER, 0, wait="verified")
    lab.set(POWER, 5_000, ramp_per_s=1, wait="committed")
    until(lambda: power(tmp_path) > 1, "the ramp runs")
    die_after_safe_write(site, lab, tmp_path)
    until(
        lambda: (
            power(tmp_path)
            or any(item["state"] == "paused" for item in site.json("outage")["work"])
        ),
        "the ramp is paused or continues",
    )
    wait_until_healthy(site)
    assert power(tmp_path) == 0
    site.cli("outage", "resume", f"ramp/{POWER}")
    until(lambda: power(tmp_path) > 0, "the ramp continues")


def test_takeover_policy_waits_for_the_first_verdict(start, tmp_path):
    site, lab = start(edit=protect)
    good(lab, POWER)
    lab.set(POWER, 70, wait="verified")
    site.nodes["lab-a"].kill()
    (tmp_path / "writes").write_text("30\n")
    (tmp_path / "unreadable").touch()
    site.nodes["lab-a"].start()
    until(
        lambda: "0 of 1 match their setpoints" in site.cli("audit", "ls"),
        "the heater is reconciled",
    )
    (tmp_path / "unreadable").unlink()
    until(lambda: power(tmp_path) == 70, "the setpoint is written again")


def test_successor_raises_the_alarm_for_a_lost_lease_that_was_never_reported(start, tmp_path):
    site, lab = start(on_lease_loss="safe")
    good(lab, POWER)
    lab.set(POWER, 70, wait="verified")
    die_after_safe_write(site, lab, tmp_path)
    assert (
        "found at its safe value"
        in until(lambda: active(lab, "lease-loss"), "the alarm is raised").text
    )


@pytest.mark.parametrize("blocker", ["nothing", "action", "getter"])
def test_safe_value_after_a_lost_lease_is_audited_and_alarmed(start, tmp_path, blocker):
    site, lab = start(
        nodes=3,
        timing=SLOW_ELECTIONS + 'lease = "9s"\nwrite_timeout = "2s"\nguard = "3s"',
        on_lease_loss="safe",
    )
    good(lab, POWER)
    lab.set(POWER, 70, wait="verified")
    site.wait_for_sessions()
    owner = site.owner("hall")
    others = [node for node in site.nodes.values() if node is not owner]
    if blocker == "action":
        lab.run("hall/heater/bake", wait="committed")
    elif blocker == "getter":
        (tmp_path / "slow").touch()
    until(lambda: blocker == "nothing" or (tmp_path / "baking").exists(), "the driver is blocked")
    (tmp_path / "slow").unlink(missing_ok=True)
    for other in others:
        other.freeze()
    until(lambda: power(tmp_path) == 0, "the heater is off")
    for other in others:
        other.thaw()
    until(lambda: active(lab, "lease-loss"), "the alarm is raised")
    until(lambda: "could not renew its lease" in site.cli("audit", "ls"), "the write is audited")


def test_lease_that_ends_while_a_driver_closes_is_alarmed_and_control_returns(start, tmp_path):
    # The safe values are due at most 1.5 s after the last renewal, which is within the 2 s that
    # `close()` may take.
    site, lab = start(
        nodes=3,
        timing=SLOW_ELECTIONS + 'lease = "7500ms"\nwrite_timeout = "3s"\nguard = "4s"',
        on_lease_loss="safe",
    )
    pid = good(lab, "hall/heater/pid")
    site.wait_for_sessions()
    owner = site.owner("hall")
    others = [node for node in site.nodes.values() if node is not owner]
    (tmp_path / "stuck").touch()
    with running(site.program, "cluster", "drain", owner.name, env=site.env):
        until((tmp_path / "closing").exists, "the driver closes")
        for other in others:
            other.freeze()
        until(lambda: state_of(pid) == "Z", "the driver has ended")
    (tmp_path / "stuck").unlink()
    for other in others:
        other.thaw()
    good(lab, "hall/heater/pid", lambda new: new != pid)
    # On a loaded machine, the driver may have ended before the lease was late.
    if "the lease is about to expire" in (owner.dir / "log").read_text():
        until(lambda: active(lab, "lease-loss"), "the alarm is raised")


def test_effect_that_the_lease_cannot_cover_gets_a_warning_and_an_alarm(start, tmp_path):
    site, lab = start(timing='[timing]\nlease = "6880ms"\nrenew = "3s"', effect="900ms")
    (tmp_path / "new.toml").write_text(site.text.replace("900ms", "890ms"))
    assert "the lease of lab-a allows 880ms" in site.cli(
        "site", "apply", tmp_path / "new.toml", "--json"
    )
    until(lambda: active(lab, "not-writable"), "the alarm is raised")
