"""The client against a real node and simulated devices."""

import asyncio
import gc
import json
import math
import multiprocessing
import pickle
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC

import numpy as np
import pandas as pd
import pint
import pytest
from harness import free_port, http, until

import labkeeper
import labkeeper.aio

LEVEL, COUNT, MODE, PICKY, WRITE_ONLY, NOTE, LEAK = (
    f"furnace/rack/{tag}" for tag in ("level", "count", "mode", "picky", "blind", "note", "leak")
)
WATER, STEP = "cryo/chiller-1/temperature_setpoint", "vacuum/wheel-1/step"


def wait_for_update(updates, tag, value):
    return until(
        lambda: (
            (update := next(updates)) and tag in update and update[tag].value == value and update
        ),
        f"{tag} is {value}",
    )


def set_and_wait(lab, tag, value):
    lab.set(tag, value, wait="verified")
    until(lambda: lab.get(tag).value == value, f"{tag} is {value}")


def test_values_keep_their_types_in_get_and_watch(lab):
    updates = lab.watch("furnace/**", hz=50, idle=True)
    assert list(next(updates)) == list(lab.get("furnace/**"))
    for tag, value in (
        (LEVEL, -0.1),
        (COUNT, 2**64 - 1),
        (MODE, 1),
        (NOTE, "SN 7"),
        ("furnace/psu-1/output_enabled", True),
    ):
        lab.set(tag, np.array([value])[0], wait="verified", reason="types")
        for reading in (wait_for_update(updates, tag, value)[tag], lab.get(tag)):
            assert (reading.value, type(reading.value), reading.time.tzinfo, reading.owner) == (
                value,
                type(value),
                UTC,
                "lab-a",
            )
    reading = lab.get(LEVEL)
    assert (float(reading), reading.limits, reading.setpoint.reason, str(reading)) == (
        -0.1,
        (-1000, 1000),
        "types",
        f"{LEVEL} = -0.1 V",
    )
    assert (lab.get(MODE).label, bool(lab.get(LEAK))) == ("busy", False)
    readings = lab.get([LEVEL, NOTE, WRITE_ONLY] * 30)
    for frame in (
        readings.to_pandas(),
        readings.to_arrow().to_pandas(),
        readings.to_polars().to_pandas(),
    ):
        rows = frame.set_index("tag")
        assert (rows.value[LEVEL], rows.unit[LEVEL], rows.text[NOTE], rows.quality[WRITE_ONLY]) == (
            -0.1,
            "V",
            "SN 7",
            "bad:write_only",
        )
        assert str(frame.time.dt.tz) == "UTC" and pd.isna(rows.time[WRITE_ONLY])


def test_data_frame_fast_path_matches_the_general_path(lab):
    updates = lab.watch("cryo/chiller-2/*")
    update = until(
        lambda: (update := next(updates))._packed and update, "an update arrives in one message"
    )
    pd.testing.assert_frame_equal(
        update.to_pandas(), pickle.loads(pickle.dumps(update)).to_pandas()
    )
    assert list(update.to_pandas().time.dt.floor("us")) == [
        reading.time for reading in update.values()
    ]


def test_bad_reading_keeps_its_value_but_does_not_convert_to_a_number(site, lab):
    set_and_wait(lab, LEVEL, 3)
    site.fault("rack", "exception:4")
    until(lambda: lab.get(LEVEL).is_bad, "it is bad")
    assert lab.get(LEVEL).value == 3 and math.isnan(lab.get([LEVEL]).to_pandas().value[0])
    with pytest.raises(labkeeper.BadQuality, match="bad:"):
        float(lab.get(LEVEL))


def test_invalid_calls_raise_clear_errors_and_change_nothing(lab):
    before = lab.get(WATER).setpoint
    for call, error, pattern in (
        (
            lambda: lab.get("cryo/chiller-1/nothing"),
            labkeeper.Rejected,
            "LAB3001 cryo/chiller-1/nothing",
        ),
        (lambda: lab.get([WATER, "cryo/chiller-1/nothing"]), labkeeper.Rejected, "LAB3001"),
        (lambda: next(lab.watch("cryo/chiller-1/nothing")), labkeeper.Rejected, "LAB3001"),
        (lambda: next(lab.watch("**", hz=0.5)), ValueError, "1 to 50"),
        (lambda: lab.set(WATER, 99), labkeeper.Rejected, "LAB3005"),
        (lambda: lab.set(WATER, math.nan), labkeeper.Rejected, "LAB3004"),
        (
            lambda: lab.set(WATER, 20, unit="K"),
            labkeeper.Rejected,
            "LAB3039 .* is in degC, and the value is in K. Convert",
        ),
        (lambda: lab.set(COUNT, 20, unit="K"), labkeeper.Rejected, "has no unit"),
        (lambda: lab.set(WATER, 20, if_revision=999), labkeeper.Rejected, "LAB3007"),
        (lambda: lab.set(WATER, [20]), TypeError, "not list"),
        (lambda: lab.set(WATER, 20, wait="done"), ValueError, "'verified'"),
        (lambda: lab.set(WATER, 20, key=""), ValueError, "identifies one operation"),
        (lambda: lab.run(WATER), labkeeper.Rejected, "LAB3022"),
        (lambda: lab.command(key="never"), labkeeper.Rejected, "LAB3014"),
        (lambda: lab.control("chiller-1"), ValueError, "not a scope"),
        (lambda: lab.history(WATER, "-1h", "-2h"), ValueError, "not before"),
        (lambda: lab.history("cryo/chiller-1/nothing"), labkeeper.Rejected, "LAB3001"),
    ):
        with pytest.raises(error, match=pattern):
            call()
    assert lab.get(WATER).setpoint == before


def test_wrong_address_is_reported(site):
    with pytest.raises(labkeeper.Unreachable, match="refused"):
        labkeeper.connect(f"127.0.0.1:{free_port()}", timeout=2)
    with pytest.raises(labkeeper.Unreachable, match="is it the gRPC port"):
        labkeeper.connect(f"127.0.0.1:{site.nodes['lab-a'].http_port}", timeout=1.5)


def test_grpc_web_rejects_foreign_origins(site):
    node = site.nodes["lab-a"]
    for origin, is_own in (
        ("http://elsewhere.example", False),
        ("null", False),
        (f"http://127.0.0.1:{node.http_port}", True),
    ):
        headers = {"content-type": "application/grpc-web+proto", "origin": origin}
        _, body = http(node.port, "POST", "/labkeeper.v1.TagService/GetTags", bytes(5), headers)
        assert (WATER.encode() in body) == is_own, origin


def test_units_are_compared_by_meaning_and_quantities_converted(lab):
    quantity = pint.UnitRegistry().Quantity
    assert lab.set(WATER, 12, unit="°C").value == 12
    assert lab.set(WATER, quantity(288.15, "K")).value == pytest.approx(15)
    for speed in (quantity(30_000, "rpm"), quantity(500, "Hz")):
        assert lab.set("vacuum/stand-1/turbo_speed_setpoint", speed).value == 30_000
    with pytest.raises(labkeeper.Rejected, match="is in degC"):
        lab.set(WATER, quantity(12, "V"))


def test_idempotency_key_deduplicates_commands_and_returns_the_same_rejection(site, lab):
    before = site.steps("wheel-1")
    first, again = (
        client.run(STEP, key="sample 12", wait="verified")
        for client in (lab, labkeeper.connect(site.endpoints))
    )
    assert (
        first.id == again.id == lab.command(key="sample 12").id
        and site.steps("wheel-1") == before + 1
    )
    next_revision = lab.set(LEVEL, 1).revision + 1
    assert not lab.set(LEVEL, 5, if_revision=next_revision, key="early", check=False)
    lab.set(LEVEL, 2)
    assert (
        lab.set(LEVEL, 5, if_revision=next_revision, key="early", check=False).error.code
        == "LAB3007"
    )


def test_device_failures_map_to_exceptions(site, lab, monkeypatch):
    assert lab.set(WRITE_ONLY, 1, wait="verified").state == "written"
    site.fault("rack", "clamp:15")
    with pytest.raises(labkeeper.VerifyFailed) as raised:
        lab.set(PICKY, 20, wait="verified")
    copy = pickle.loads(pickle.dumps(raised.value))
    assert (copy.want, copy.got, copy.code, copy.command) == (
        20,
        15,
        "LAB3012",
        raised.value.command,
    )
    site.fault("rack", "exception:3")
    with pytest.raises(labkeeper.DeviceFailed):
        lab.set(PICKY, 2, wait="written")
    # The request seems to have taken ten seconds. With `expires=0` alone, a fast node can start the
    # write in the deadline's millisecond.
    monkeypatch.setattr(lab._session.nodes.clock, "now", lambda: time.time() - 10)
    with pytest.raises(labkeeper.Expired):
        lab.set(PICKY, 3, wait="written", expires=0)


def test_ramp_outlasts_its_wait_and_can_be_paused_and_resumed(lab):
    set_and_wait(lab, LEVEL, 0)
    with pytest.raises(labkeeper.StillGoing) as raised:
        lab.set(LEVEL, 900, ramp_per_s=1, wait="verified", timeout=3)
    until(lambda: lab.get(LEVEL).value > 0, "the ramp has started")
    assert (lab.ramp(LEVEL).hold().ramp.state, lab.ramp(LEVEL).resume().ramp.state) == (
        "held",
        "ramping",
    )
    with pytest.raises(labkeeper.Rejected, match="LAB3024"):
        raised.value.command.cancel()
    lab.set(LEVEL, 0, wait="verified")
    with pytest.raises(labkeeper.Superseded):
        raised.value.command.wait(60)


def test_control_lock_is_renewed_and_released_after_an_error(site, lab):
    bob = labkeeper.connect(site.endpoints, actor="bob")
    with (
        pytest.raises(ZeroDivisionError),
        lab.control("cryo/chiller-1", reason="cooldown", hold=6) as control,
    ):
        with lab.control("device/chiller-1", hold=6):
            lab.set(WATER, 10)
        assert bob.set(WATER, 11, check=False).error.code == "LAB3040"
        bob.ask_for_control("cryo/chiller-1", reason="my turn")
        until(lambda: control.asked_by == "bob", "a renewal has reported the request")
        raise ZeroDivisionError
    assert not lab.holders() and bob.set(WATER, 11)


@pytest.mark.parametrize("scope", ["device/chiller-1", "segment/cryo", "group/cryostat"])
def test_lost_control_lock_blocks_the_next_write(site, lab, scope):
    with lab.control(scope):
        revision = lab.set(WATER, 10).revision
        site.cli("control", "break", scope, "--reason", "leak", "--as", "bob")
        with pytest.raises(labkeeper.ControlLost) as raised:
            lab.set(WATER, 11)
        assert raised.value.by == "bob" and lab.set(LEVEL, 1)
    assert lab.set(WATER, 12).revision == revision + 1


def test_alarms_are_acknowledged_and_shelved(lab):
    lab.set(LEAK, True)
    (alarm,) = until(
        lambda: [alarm for alarm in lab.alarms() if alarm.name == f"{LEAK}/wet"], "it is raised"
    )
    assert (alarm.state, alarm.priority, alarm.acknowledge("on my way").acknowledged_by) == (
        "unacknowledged",
        "high",
        "ann",
    )
    assert (alarm.shelve("10min", "mopping").state, alarm.unshelve().active) == ("shelved", True)
    set_and_wait(lab, LEAK, False)


def test_slow_watchers_get_the_newest_value_and_no_backlog(site, lab, monkeypatch):
    # A few values then need more than one read.
    monkeypatch.setattr("labkeeper._client._sync._READ_BYTES", 100)

    async def main():
        slow, quick = lab.watch(LEVEL, hz=50), lab.watch(LEVEL, hz=50)
        blocked = labkeeper.aio.connect(site.endpoints).watch(LEVEL, hz=50)
        next(slow), await anext(blocked)
        for value in range(101, 107):
            lab.set(LEVEL, value)
            wait_for_update(quick, LEVEL, value)
        for update in (next(slow), await anext(blocked)):
            assert update[LEVEL].value >= 105 and update.skipped >= 4

    asyncio.run(main())


@pytest.mark.filterwarnings("ignore::labkeeper.NoMatchWarning")
def test_empty_watch_stays_alive_and_columns_follow_config_changes(site, lab):
    quiet, updates = lab.watch("furnace/rack/a*", idle=True), lab.watch("furnace/rack/*", idle=True)
    next(updates)
    assert [(len(update), update.connected) for update in (next(quiet), next(quiet))] == [
        (0, True)
    ] * 2
    site.apply(site.text + 'again = { register = "input:0", type = "f64" }\n')
    lab.set(LEVEL, 41)
    wait_for_update(quiet, "furnace/rack/again", 41), wait_for_update(updates, LEVEL, 41)
    site.apply(site.text)
    assert until(lambda: next(updates).removed, "it is gone") == ("furnace/rack/again",)
    assert until(lambda: PICKY in next(updates), "the tag with the last index is updated")


def test_threads_and_forks_share_a_lab(lab):
    def work(tag):
        for _ in range(10):
            assert (
                lab.get(tag).tag == tag and lab.set(COUNT, 1, reason=tag, check=False).reason == tag
            )

    before = lab.set(COUNT, 0).revision
    children = [
        multiprocessing.get_context("fork").Process(target=work, args=(tag,))
        for tag in (LEAK, NOTE)
    ]
    for child in children:
        child.start()
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(work, (LEVEL, MODE, WATER)))
    assert [child.join() or child.exitcode for child in children] == [0, 0]
    assert lab.set(COUNT, 0).revision == before + 51


def test_commands_work_with_a_clock_five_minutes_slow(lab):
    lab._session.nodes.clock.wall = lambda: time.time() - 300
    with pytest.warns(labkeeper.ClockWarning, match="behind"):
        assert lab.set(LEVEL, 5, wait="verified").state == "verified"


def test_history_and_export_contain_the_measured_values(lab, tmp_path):
    values, row_counts = [201, 202, 203], []
    for value in values:
        set_and_wait(lab, LEVEL, value)
    until(lambda: 203 in set(lab.history(LEVEL).to_pandas().value), "it is recorded")
    history = pickle.loads(pickle.dumps(lab.history([LEVEL, NOTE], progress=row_counts.append)))
    files = lab.export(LEVEL, "-1h", tmp_path)
    for frame in (
        history.to_pandas(),
        history.to_polars().to_pandas(),
        history.to_arrow().to_pandas(),
        pd.read_parquet(files),
    ):
        rows = frame[(frame.tag == LEVEL) & (frame.quality == "good")]
        assert list(rows.value.drop_duplicates())[-3:] == values and str(rows.time.dt.tz) == "UTC"
    assert history.gaps and row_counts[-1] == len(history)
    assert lab.history(LEVEL, points=2).to_pandas()["max"].max() == 203
    with pytest.raises(FileExistsError, match="overwrite=True"):
        for _ in range(2):
            lab.export(LEVEL, "2026-01-01", tmp_path / "twice", end=rows.time.max())
    with pytest.warns(labkeeper.NoMatchWarning):
        empty_results = lab.history("cryo/none*/*"), lab.get("cryo/none*/*")
    for empty in empty_results:
        assert len(empty.to_pandas()) == len(empty.to_polars()) == 0


def test_wide_csv_of_the_cli_agrees_with_the_wide_frame(site, lab, tmp_path):
    start = pd.Timestamp.now("UTC").floor("h") - pd.Timedelta("5h")
    at = [(start + pd.Timedelta(seconds=second)).isoformat() for second in (0, 5, 12, 25, 41, 60)]
    a, b = "furnace/archive/a", "furnace/archive/b"
    rows = [
        (b, 1, 1.5, "good"),
        (b, 2, "", "bad:timeout"),
        (b, 3, -2, "good"),
        (a, 2, 7, "good"),
        (a, 4, 1e-14, "good"),
        (b, 4, 3, "good"),
    ]
    file = tmp_path / "samples.csv"
    file.write_text(
        "tag,time,value,quality\n"
        + "".join(f"{tag},{at[time]},{value},{quality}\n" for tag, time, value, quality in rows)
    )
    site.cli("history", "import", file, "--undeclared")
    query = ("history", b, a, "--from", at[0], "--to", at[-1], "--wide", "--every", "10s")
    file.write_text(site.cli(*query))
    table, frame = (
        pd.read_csv(file, index_col="time", parse_dates=True),
        lab.history([a, b], at[0], at[-1]).wide("10s"),
    )
    assert list(table.columns) == [b, a] and list(table.index) == list(frame.index)
    assert table.fillna(0).to_dict("list") == frame.fillna(0).to_dict("list")
    assert list(table[b].fillna(0))[:5] == [0, 1.5, 0, -2, -2]
    assert json.loads(site.cli(*query, "--json").splitlines()[1]) == {
        "time": f"{start:%Y-%m-%dT%H}:00:10.000Z",
        "values": {a: None, b: 1.5},
    }


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_asyncio_has_the_same_api_and_survives_cancellation_and_a_new_loop(site, lab):
    assert {name for name in dir(labkeeper.Lab) if name[0] != "_"} == {
        name for name in dir(labkeeper.aio.Lab) if name[0] != "_"
    }
    client = labkeeper.aio.connect(site.endpoints, actor="cid", timeout=60)

    async def main(client):
        async with client.control("furnace/rack"):
            assert [holder.name for holder in lab.holders()] == ["cid"]
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(client.set(LEVEL, -900, ramp_per_s=1, wait="verified"), 0.2)
            tags = [LEVEL, MODE, WATER] * 5
            assert [reading.tag for reading in await asyncio.gather(*map(client.get, tags))] == tags
            outcome = await (await client.set(COUNT, 8)).wait()
            assert outcome == lab.command(outcome.id) and outcome.state == "verified"
        assert not await client.holders() and (await client.history(LEVEL)).tags == (LEVEL,)

    for _ in range(2):
        asyncio.run(main(client))
    lab.set(LEVEL, 0)

    # Only the garbage collector can close the connections of an ended loop. Its warnings must not
    # reach a later test. The first collection frees the client, and the second its connections.
    del client
    gc.collect()
    gc.collect()


def test_command_is_in_doubt_at_a_frozen_node_but_not_at_a_dead_one(site, lab):
    node = site.nodes["lab-a"]
    node.freeze()
    outcome = lab.set(COUNT, 77, timeout=2, key="doubt", check=False)
    node.thaw()
    assert isinstance(outcome.error, labkeeper.InDoubt) and outcome.id in outcome.error.remedy
    assert lab.set(COUNT, 77, key="doubt").id == outcome.id and outcome.wait().state == "verified"
    ramp = lab.set(LEVEL, 900, ramp_per_s=1)
    node.kill()
    assert isinstance(ramp.wait(0.1, check=False).error, labkeeper.StillGoing)
    outcome = lab.set(COUNT, 78, timeout=0.1, check=False)
    node.start()
    assert isinstance(outcome.error, labkeeper.Unreachable)
