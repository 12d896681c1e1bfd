"""Tests presets from Python and from the CLI: the saved values, the review, failures, cancellation,
files and permissions.
"""

import json
import subprocess
import warnings
from datetime import UTC, datetime

import pytest
from conftest import LAB, LONG_LEASE
from harness import Site, http, on_free_ports, until

import labkeeper
from labkeeper import PresetRow

LEVEL, COUNT, MODE, PICKY, BLIND = (
    f"furnace/rack/{tag}" for tag in ("level", "count", "mode", "picky", "blind")
)
SLOW, CHILLER = "furnace/rack/slow", "cryo/chiller-1/temperature_setpoint"


def run(site, *arguments):
    command = [site.program, "--timeout", "30s", "preset", *arguments]
    return subprocess.run(
        command, env=site.env, capture_output=True, text=True, stdin=subprocess.DEVNULL
    )


def test_save_names_the_other_user_whose_preset_it_replaces(site, lab):
    with labkeeper.connect(site.endpoints, actor="bob") as bob:
        bob.save_preset("shared", rows={LEVEL: 1})

    with warnings.catch_warnings(action="error", category=labkeeper.PresetWarning):
        assert lab.save_preset("shared", rows={LEVEL: 1}).revision == 1
    with pytest.warns(labkeeper.PresetWarning, match="shared: this has replaced revision 1 by bob"):
        assert lab.save_preset("shared", rows={LEVEL: 2}).revision == 2
    with warnings.catch_warnings(action="error", category=labkeeper.PresetWarning):
        assert lab.save_preset("shared", rows={LEVEL: 3}).revision == 3
    lab.delete_preset("shared")


def test_save_takes_setpoints_or_readings_and_lists_what_it_omits(site, lab):
    lab.set(LEVEL, 100.04, wait="verified")
    lab.set(COUNT, 2**63 + 1, wait="verified")
    site.fault("rack", "clamp:15")
    with pytest.raises(labkeeper.VerifyFailed):
        lab.set(PICKY, 99, wait="verified")
    saved = lab.save_preset("rack", "furnace/rack/*", description="all of it")
    values = {row.tag: row.value for row in saved.rows}
    assert (values[LEVEL], values[COUNT], values[MODE], values[PICKY]) == (100.04, 2**63 + 1, 0, 15)
    assert list(saved.omitted) == [BLIND]
    assert lab.preset("rack").rows == saved.rows
    assert all(row.equal for row in lab.compare_preset("rack"))
    assert lab.undo_restore(lab.restore_preset("rack")).rows == ()
    assert [(preset.name, preset.row_count, preset.author) for preset in lab.presets()] == [
        ("rack", len(values), "ann")
    ]
    with pytest.raises(labkeeper.Rejected, match="selects no writable tag"):
        lab.save_preset("typo", "furnace/rack/*", "furnace/rakc/*")


def test_save_takes_a_dict_and_warns_of_unknown_tags(lab):
    with pytest.warns(labkeeper.NoMatchWarning, match="furnace/rack/levle") as issued:
        lab.save_preset("dict", rows={MODE: 1, "furnace/rack/levle": 2.5})
    assert [warning.filename for warning in issued] == [__file__]
    assert lab.preset("dict").rows == (PresetRow(MODE, 1), PresetRow("furnace/rack/levle", 2.5))
    with pytest.raises(TypeError, match="PresetRow"):
        lab.save_preset("dict", rows=[(MODE, 1)])
    with pytest.raises(TypeError, match=r"pass preset\.name"):
        lab.restore_preset(lab.preset("dict"))


def test_save_at_a_past_time_keeps_the_order_of_the_existing_rows(lab):
    lab.save_preset("past", rows=[PresetRow(MODE, 0, wait=False), PresetRow(LEVEL, 0)])
    lab.set(LEVEL, 7.5, wait="verified")
    lab.set(MODE, "busy", wait="verified")
    then = datetime.now(UTC)
    lab.get(LEVEL)
    lab.set(LEVEL, 8)
    expected = (PresetRow(MODE, 1, wait=False), PresetRow(LEVEL, 7.5, "V"))
    until(lambda: lab.history(LEVEL).to_pandas().value.eq(8).any(), "the later value is recorded")
    assert lab.save_preset("past", at=then).rows == expected
    lab.save_preset("now", LEVEL, COUNT)
    compared = {row.tag: (row.saved, row.current) for row in lab.compare_preset("past", "now")}
    assert (compared[MODE], compared[LEVEL], compared[COUNT][0]) == ((1, None), (7.5, 8), None)


def test_failed_row_stops_the_restore_raises_an_alarm_and_can_be_undone(site, lab):
    for tag, value in [(MODE, 0), (PICKY, 1), (LEVEL, 1)]:
        lab.set(tag, value, wait="verified")
    lab.save_preset("half", rows=[PresetRow(MODE, 1), PresetRow(PICKY, 99), PresetRow(LEVEL, 2)])
    site.fault("rack", "clamp:15")
    with pytest.raises(labkeeper.RestoreStopped, match=PICKY) as stopped:
        lab.restore_preset("half", key="half-1")
    assert [row.state for row in stopped.value.restore.rows] == [
        "verified",
        "verify_failed",
        "not_started",
    ]
    assert "system/restore-failed/half" in site.cli("alarms")
    assert lab.restore_preset("half", key="half-1", wait=False) == stopped.value.restore
    undone = lab.undo_restore(stopped.value.restore)
    assert [(row.tag, row.value) for row in undone.rows] == [(PICKY, 1), (MODE, 0)]
    assert [lab.get(tag).value for tag in (MODE, PICKY, LEVEL)] == [0, 1, 1]


def test_cli_reviews_refuses_restores_and_undoes(site, lab):
    lab.set(LEVEL, 1, wait="verified")
    lab.save_preset(
        "cli", rows=[PresetRow(LEVEL, 3.25, "V"), PresetRow(CHILLER, 999), PresetRow(MODE, 1, "A")]
    )
    refused = run(site, "restore", "cli", "--yes")
    assert (refused.returncode, refused.stdout.count("refused: LAB")) == (1, 2)
    skip = ["--skip", "cryo/**", "--skip", MODE]
    assert (
        run(site, "restore", "cli", *skip).returncode
        == run(site, "restore", "cli", "--skip", "typo/**", "--yes").returncode
        == 2
    )
    assert lab.get(LEVEL).value == 1
    assert f"[1/1] {LEVEL} = 3.25 V: verified" in site.cli(
        "preset", "restore", "cli", *skip, "--yes"
    )
    undo = site.json("preset", "undo", "--yes")
    assert (undo["state"], [(row["before"], row["value"]) for row in undo["rows"]]) == (
        "done",
        [(3.25, 1)],
    )
    assert site.json("preset", "list", "--restores")[0] == undo
    assert site.json("preset", "diff", "cli")["rows"][0]["difference"] == 2.25


def test_cancel_stops_the_ramp_where_it_is(site, lab):
    site.apply(
        (site.dir / "site.toml").read_text()
        + 'slow = { register = "holding:30", type = "f32", access = "rw", ramp = 1 }\n'
    )
    until(lambda: lab.get(SLOW).is_good and lab.get(LEVEL).is_good, "the tags are read")
    lab.save_preset("slow", rows=[PresetRow(SLOW, 1_000), PresetRow(LEVEL, 55)])
    assert [row.ramp_s for row in lab.compare_preset("slow")] == [1_000, 0]
    started = lab.restore_preset("slow", wait=False)
    with pytest.raises(labkeeper.Rejected, match="running restore"):
        lab.restore_preset("slow")
    until(lambda: lab.get(SLOW).value, "the ramp moves")
    assert json.loads(run(site, "cancel", "--json").stdout)["id"] == started.id
    until(
        lambda: [row.state for row in lab.restores("slow")[0].rows] == ["cancelled", "not_started"],
        "the ramp has stopped",
    )
    assert 0 < lab.get(SLOW).setpoint.value < 1_000
    assert [(row.tag, row.value) for row in lab.undo_restore(started).rows] == [(SLOW, 0)]


def test_stop_takes_the_name_of_a_preset_that_is_being_restored(site, lab):
    slower = "furnace/rack/slower"
    site.apply(
        (site.dir / "site.toml").read_text()
        + 'slower = { register = "holding:60", type = "f32", access = "rw", ramp = 1 }\n'
    )
    until(lambda: lab.get(slower).is_good, "the tag is read")
    lab.save_preset("night", rows=[PresetRow(slower, 1_000)])
    lab.restore_preset("night", wait=False)
    until(lambda: lab.get(slower).value, "the ramp moves")

    assert "the restore of night is stopped" in site.cli("stop", "night")

    assert lab.restores("night")[0].state == "cancelled"
    until(lambda: site.json("ramp") == [], "the ramp has stopped")


def test_save_takes_the_devices_value_and_the_preset_follows_a_rename(site, lab):
    dial, output, knob = (f"furnace/rack/{tag}" for tag in ("dial", "amplifier", "knob"))
    register = 'register = "holding:40", type = "u16", access = "rw"'
    base = (
        site.dir / "site.toml"
    ).read_text() + 'amplifier = { register = "coil:1", type = "bool", access = "rw" }\n'
    site.apply(base + f"dial = {{ {register} }}\n")
    until(lambda: lab.get(dial).is_good, "the tags are read")
    lab.set(dial, 48, wait="verified")
    lab.set(output, True, wait="verified")
    # A Modbus write to the site's own simulator acts as the front panel.
    site.write_register("rack", 40, 5)
    until(lambda: lab.get(dial).value == 5, "the change is read")
    with pytest.warns(labkeeper.PresetWarning, match="value 5 is saved, not the setpoint 48"):
        assert lab.save_preset("tuned", output, dial).rows == (
            PresetRow(dial, 5),
            PresetRow(output, True),
        )
    assert "not the setpoint 48" in run(site, "save", "tuned").stderr
    lab.save_preset("risky", rows={dial: 48, output: False})
    assert (
        f"warning: {output} is still on when {dial}"
        in run(site, "restore", "risky", "--yes").stderr
    )

    site.apply(base + f'knob = {{ {register}, was = ["{dial}"] }}\n')
    until(lambda: lab.get(knob).is_good and lab.get(output).is_good, "the renamed tag is read")
    assert [
        (row.tag, row.value)
        for row in lab.undo_restore(lab.restores("risky")[0], skip=[output]).rows
    ] == [(knob, 5)]
    assert [(row.tag, row.state) for row in lab.restore_preset("risky").rows] == [
        (knob, "verified")
    ]


def test_pull_push_pull_changes_no_byte(site, lab, tmp_path):
    site.cli("preset", "save", "files", LEVEL, MODE, "--description", 'say "hi"')
    site.cli("preset", "pull", tmp_path)
    file = tmp_path / "files.toml"
    edited = file.read_text().replace(" },\n]", ", wait = false },\n]")
    file.write_text(edited)
    assert "wait = false" in run(site, "diff", f"{tmp_path}/").stdout
    for command in ("check", "push", "pull"):
        site.cli("preset", command, tmp_path)
    assert (
        file.read_text(),
        [row["wait"] for row in site.json("preset", "show", "files")["rows"]],
    ) == (edited, [True, False])
    site.cli("preset", "rm", "files")
    with pytest.raises(labkeeper.Rejected, match="does not exist"):
        lab.preset("files")


def test_push_warns_of_units_and_limits_and_diff_suggests_the_slash(site, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "presets").mkdir()
    rows = (
        f'{{ tag = "{LEVEL}", value = 1, unit = "A" }}, {{ tag = "{CHILLER}", value = 999 }}, {{ '
        f'tag = "{MODE}", value = 1 }}'
    )
    (tmp_path / "presets/wrong.toml").write_text(f"rows = [{rows}]")
    assert "units and limits are not checked" in run(site, "check", "presets").stderr
    assert "preset diff presets/" in run(site, "diff", "presets").stderr
    pushed = run(site, "push", "presets")
    assert (pushed.returncode, pushed.stderr.count("warning: wrong: ")) == (0, 2)


def test_review_names_missing_permissions_and_another_users_control(tmp_path):
    with Site(tmp_path, on_free_ports(LAB), nodes=1, node_toml=LONG_LEASE, closed=True) as site:

        def client(name, grant):
            token = site.json("token", "create", name, grant, "--site")["token"]
            return labkeeper.connect(
                site.endpoints, token=token, ca=site.nodes["lab-a"].data / "keys/ca.crt", timeout=60
            )

        cryo, furnace, viewer = (
            client("c", "operator@segment/cryo"),
            client("f", "operator@segment/furnace"),
            client("v", "viewer"),
        )
        until(
            lambda: viewer.get(CHILLER).is_good and viewer.get(LEVEL).is_good, "the tags are read"
        )
        furnace.save_preset("both", rows={LEVEL: 3})
        with warnings.catch_warnings(action="error", category=labkeeper.PresetWarning):
            furnace.save_preset("both", rows={LEVEL: 3}, description="its own change")
        with pytest.warns(labkeeper.PresetWarning, match=r"replaced revision 2 by \S*f$"):
            cryo.save_preset("both", rows=[PresetRow(CHILLER, 14), PresetRow(LEVEL, 3)])
        with pytest.raises(labkeeper.Rejected, match=f"changes the row of {LEVEL}"):
            cryo.save_preset("both", rows={CHILLER: 14, LEVEL: 900})
        with pytest.raises(labkeeper.Rejected, match=f"changes the row of {LEVEL}"):
            cryo.delete_preset("both")
        with pytest.raises(labkeeper.Rejected, match="LAB8004"):
            viewer.save_preset("both")
        with furnace.control("device/rack", reason="mine"):
            assert [
                [refusal[:7] for refusal in row.refusals] for row in cryo.compare_preset("both")
            ] == [[], ["LAB3040", "LAB8004"]]
        assert (
            cryo.restore_preset("both", skip=[LEVEL]).actor
            == cryo.get(CHILLER).setpoint.actor
            == "token:c"
        )


@pytest.mark.parametrize("route", ["presets/save", "presets/capture", "restores/start"])
def test_oversized_request_is_refused_before_it_is_parsed(site, route):
    response = http(site.nodes["lab-a"].http_port, "POST", f"/api/v1/{route}", "x" * (7 << 20))[1]
    assert "larger than the limit" in json.loads(response)["message"]


RARELY_POLLED = """
[site]
name = "Supply"
[segments.hall]
[devices.psu]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
simulate = "bank"
poll = "10min"
tags.voltage = { register = "holding:0", type = "u16", access = "rw" }
tags.current = { register = "holding:1", type = "u16", access = "rw", verify = { readback = "actual", tolerance = 0 } }
tags.actual = { register = "holding:2", type = "u16" }
"""  # noqa: E501


def test_save_and_restore_see_a_change_since_the_last_poll_and_in_a_readback(tmp_path):
    voltage, text = "hall/psu/voltage", on_free_ports(RARELY_POLLED)

    with (
        Site(tmp_path, text, nodes=1, node_toml=LONG_LEASE) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        assert lab.measure(voltage).value == 0
        site.write_register("psu", 0, 5)
        assert [row.value for row in lab.save_preset("low", "hall/**").rows] == [0, 5]
        site.write_register("psu", 0, 33)
        lab.restore_preset("low")
        assert lab.measure(voltage).value == 5
        site.write_register("psu", 2, 7)
        assert [row.equal for row in lab.compare_preset("low")] == [False, True]
