"""`until`, `on`, the wait for a ramp, and Ctrl-C. Timing is tested against scripted nodes with a
simulated clock.
"""

import asyncio
import math
import queue
import re
import signal
import subprocess
import sys

import pytest
from harness import DEADLINE_S, until
from scripted_nodes import FROZEN, NOW, REVOKED, TAG, FakeSite, command_status

import labkeeper
import labkeeper.aio
from labkeeper._plans import _commands, _tags, _until
from labkeeper._rpc._web import TransportError
from labkeeper._rpc._wire import pb, to_value

LEVEL, COUNT = "furnace/rack/level", "furnace/rack/count"
GOOD, STALE, TIMEOUT = 1, 2, 6
HEARTBEAT, RESET = [pb.WatchTagsResponse()], TransportError("reset")


def sample(value, quality=GOOD, time_s=0):
    raw = {"value": to_value(value), "quality": quality, "time_unix_ns": time_s * 10**9}
    return [pb.WatchTagsResponse(readings=[{"tag": TAG, "sample": raw}])]


def polled(messages):
    return pb.GetTagsResponse(tags=messages[0].readings)


class WatchedSite(FakeSite):
    """A measurement gives the last watched sample, unless `measured` has other responses."""

    def __init__(self, *script, measured=()):
        super().__init__(*script)
        self.measured, self.watched = list(measured), []

    def respond(self, step):
        if getattr(step, "method", "").endswith("MeasureTags"):
            readings = self.measured.pop(0)[0].readings if self.measured else self.watched
            return [pb.MeasureTagsResponse(tags=readings).SerializeToString()], int(NOW + self.time)

        response = super().respond(step)
        if isinstance(response, list):
            self.watched = pb.WatchTagsResponse.FromString(response[-1]).readings or self.watched
        return response


def wait(*script, initial=None, holds=None, measured=(), **conditions):
    """Returns the result of `until` and the simulated time that it took. Each message of the script
    takes 0.1 s.
    """
    site = WatchedSite(polled(initial or script[0]), *script, measured=measured)
    return site.run(_until.until(site.session, TAG, holds, **conditions)), site.time


@pytest.mark.parametrize(
    ("conditions", "expected"),
    [
        ({}, 1),
        ({"above": 2}, 3),
        ({"near": 4, "within": 1}, 3),
        ({"below": 0}, -1),
        ({"above": 3, "below": 9}, 5),
        ({"holds": lambda value: value % 3 == 2, "above": 3}, 5),
    ],
)
def test_until_returns_the_first_reading_that_meets_all_conditions(conditions, expected):
    assert (
        wait(*map(sample, (math.nan, 0, 1, 2, 3, 9, 5, -1)), timeout=9, **conditions)[0].value
        == expected
    )


@pytest.mark.parametrize("quality", [STALE, TIMEOUT])
def test_until_times_out_if_the_quality_is_not_good(quality):
    with pytest.raises(
        TimeoutError,
        match=r"waited 3 s for a value above 1; the last reading is .* = 5 \((bad|uncertain)",
    ):
        wait(sample(5, quality), HEARTBEAT, above=1, timeout=3)


@pytest.mark.parametrize(
    "interruption",
    [[sample(0)], [sample(5, TIMEOUT)], [RESET], [FROZEN] * 9],
    ids=["value", "bad", "reset", "outage"],
)
def test_lasting_restarts_after_any_interruption(interruption):
    script = [
        sample(5),
        *[HEARTBEAT] * 8,
        *interruption,
        sample(6),
        *[HEARTBEAT] * 8,
        sample(7),
        HEARTBEAT,
    ]
    assert wait(*script, above=1, lasting=1)[0].value == 7


def test_until_does_not_end_with_a_poll_that_a_new_reading_contradicts():
    script = [sample(5, time_s=1), HEARTBEAT, sample(5, time_s=1), sample(7, time_s=3)]
    assert wait(*script, measured=[sample(0, time_s=2)], above=1)[0] == 7


def test_until_does_not_end_with_an_old_poll_if_the_new_reading_is_bad():
    with pytest.raises(TimeoutError, match="no new one has confirmed it"):
        wait(sample(5), HEARTBEAT, measured=[sample(5, TIMEOUT)] * 9, above=1, timeout=3)


def test_until_ignores_a_watched_value_from_before_a_verified_setpoint():
    assert (
        wait(
            sample(0, time_s=1),
            sample(5, time_s=2),
            sample(-1, time_s=3),
            initial=sample(5, time_s=2),
            below=1,
        )[0]
        == -1
    )


@pytest.mark.parametrize(
    ("corrections", "takeover_epoch", "quality", "gap_s", "poll_s", "ends_at"),
    [
        (1, 1, STALE, 3, 1, 60),
        (1, 1, "QUALITY_BAD_NOT_YET_READ", 3, 1, 60),
        (1, 1, STALE, 40, 45, 60),
        (1, 1, STALE, 40, 1, 110),
        (1, 1, TIMEOUT, 3, 1, 73),
        (1, 2, STALE, 3, 1, 73),
        (0, 1, STALE, 3, 1, 73),
    ],
)
def test_lasting_continues_only_through_the_gap_of_a_time_correction(
    corrections, takeover_epoch, quality, gap_s, poll_s, ends_at
):
    def update(_):
        if site.time >= 10:
            segment.update(epoch=2, takeover_epoch=takeover_epoch)
            site.statuses["a"]["time"] = {"corrections": corrections}
        return sample(5, quality if 10 <= site.time < 10 + gap_s else GOOD)

    initial, segment = (
        polled(sample(5)),
        {"name": TAG.partition("/")[0], "owner": "a", "epoch": 1, "takeover_epoch": 1},
    )
    initial.tags[0].poll_ms = poll_s * 1_000
    site = WatchedSite(initial, update)
    site.statuses["a"] = {"segments": [segment]}
    site.run(_until.until(site.session, TAG, above=1, lasting=60))
    assert site.time == pytest.approx(ends_at, abs=0.5)


@pytest.mark.parametrize("is_first_update", [False, True])
def test_until_sees_new_values_after_the_time_was_set_back(is_first_update):
    initial = sample(5, time_s=int(NOW) + 3_600 * is_first_update)
    script = [*([] if is_first_update else [initial]), sample(0, time_s=int(NOW) - 5), HEARTBEAT]
    with pytest.raises(TimeoutError, match="= 0"):
        wait(*script, initial=initial, above=1, lasting=2, timeout=5)


def test_lasting_restarts_after_the_client_was_stalled():
    hold = _until.HoldTimer(3)
    assert [hold.update(True, at) for at in (0, 1, 9, 10, 11, 12)] == [False] * 5 + [True]


def test_until_keeps_its_timeout_while_no_node_responds():
    site = WatchedSite(polled(sample(5)), sample(5), FROZEN)
    with pytest.raises(TimeoutError, match="bad:disconnected"):
        site.run(_until.until(site.session, TAG, above=1, lasting=2, timeout=8))
    assert 8 <= site.time < 8.1
    assert wait(sample(5), above=1, timeout=0)[0] == 5


def test_until_refuses_conditions_that_cannot_be_met():
    for conditions, error, pattern in (
        ({"near": 4}, ValueError, "belong together"),
        ({"above": 4, "below": 3}, ValueError, "no value is both"),
        ({"above": "4"}, TypeError, "plain number"),
        ({"holds": 4}, TypeError, "must be a function"),
        ({"lasting": "1h", "timeout": "1min"}, ValueError, "never succeed"),
        ({"above": 4}, TypeError, "is not a number"),
    ):
        with pytest.raises(error, match=pattern):
            wait(sample("text"), **conditions)
    with pytest.raises(labkeeper.Rejected, match="LAB3001"):
        wait(sample(0), [pb.WatchTagsResponse(removed=[TAG])])


def test_until_follows_a_ramp_in_both_clients(site, lab):
    lab.set(LEVEL, 0, wait="verified")
    lab.set(LEVEL, 3, ramp_per_s=10)
    assert lab.until(LEVEL, near=3, within=0, lasting="200ms", timeout=DEADLINE_S) == 3
    with pytest.raises(ValueError, match="write-only"):
        lab.until("furnace/rack/blind")

    async def main():
        async with labkeeper.aio.connect(site.endpoints, timeout=60) as client:
            with pytest.raises(TimeoutError, match="level = 3 V"):
                await client.until(LEVEL, below=0, timeout=0.1)
            assert (
                await asyncio.gather(
                    client.until(LEVEL, below=0, timeout=DEADLINE_S), client.set(LEVEL, -1)
                )
            )[0] == -1

    asyncio.run(main())


def test_on_delivers_changes_and_survives_a_failing_callback(lab, caplog):
    lab.set(COUNT, 0, wait="verified")
    lab.until(COUNT, below=1)
    seen = queue.Queue()

    def callback(reading):
        seen.put(reading.value)
        return 1 / (reading.value > 1)

    with lab.on(COUNT, callback) as subscription:
        for value in range(3):
            lab.set(COUNT, value)
            assert seen.get(timeout=DEADLINE_S) == value
        assert (
            subscription.is_active
            and not subscription.wait(0)
            and isinstance(subscription.error, ZeroDivisionError)
        )
    assert [record.exc_info[0] for record in caplog.records] == [
        ZeroDivisionError
    ] and f"{COUNT} = 0;" in caplog.text
    with lab.on(COUNT, lambda reading: seen.put(-reading.value)) as other:
        assert seen.get(timeout=DEADLINE_S) == -2
        lab.set(COUNT, 3)
        assert seen.get(timeout=DEADLINE_S) == -3
        lab.close()
        assert subscription.wait() and other.wait() and seen.empty()
    with pytest.raises(labkeeper.Rejected, match="LAB3001"):
        lab.on("furnace/rack/nothing", print)


def test_on_awaits_an_async_callback(site, lab):
    lab.set(COUNT, 4, wait="verified")
    lab.until(COUNT, near=4, within=0)

    async def main():
        seen = asyncio.Queue()
        async with (
            labkeeper.aio.connect(site.endpoints, timeout=60) as client,
            asyncio.timeout(DEADLINE_S),
        ):
            subscription = await client.on(COUNT, seen.put)
            await client.set(COUNT, 5)
            assert [await seen.get(), await seen.get()] == [4, 5] and not await subscription.wait(0)
        assert await subscription.wait() and not subscription.is_active

    asyncio.run(main())


@pytest.mark.parametrize("is_async", [False, True])
def test_end_of_a_subscription_reaches_the_callback_the_log_and_wait(is_async, caplog, monkeypatch):
    site = FakeSite(sample(1), sample(1), [pb.WatchTagsResponse(removed=[TAG])], sample(2), REVOKED)
    plan, seen = _tags.watch(site.session, TAG, idle=True), []

    async def updates(*_, **__):
        while True:
            yield site.run(plan)

    async def main():
        monkeypatch.setattr(labkeeper.aio.Lab, "watch", updates)
        await (await labkeeper.aio.Lab().on(TAG, seen.append)).wait(DEADLINE_S)

    monkeypatch.setattr(labkeeper.Lab, "watch", lambda *_, **__: (site.run(plan) for _ in range(9)))
    with pytest.raises(labkeeper.Rejected, match="LAB8003"):
        asyncio.run(main()) if is_async else labkeeper.Lab().on(TAG, seen.append).wait(DEADLINE_S)
    assert [(one.value, one.quality) for one in seen] == [
        (1, "good"),
        (1, "bad:removed"),
        (2, "good"),
        (2, "bad:disconnected"),
    ]
    assert "has ended" in caplog.text and "LAB8003" in caplog.text


def ramping_site(ends_s, verified_s):
    def status(_):
        response = command_status("VERIFIED" if site.time >= verified_s else "DISPATCHED")
        response.command.ramp.time_to_target_s = max(0, math.ceil(ends_s - site.time))
        return response

    site = FakeSite(status)
    return site


def test_set_waits_for_the_expected_end_of_its_ramp():
    assert ramping_site(100, 101).set(wait="verified").state == "verified"
    stalled, limited = ramping_site(100, math.inf), ramping_site(100, 101)
    assert (
        isinstance(stalled.set(wait="verified", check=False).error, labkeeper.StillGoing)
        and 100 < stalled.time < 110
    )
    outcome = limited.set(wait="verified", timeout=5, check=False)
    assert isinstance(outcome.error, labkeeper.StillGoing) and limited.time < 6
    assert (
        limited.run(_commands.wait_on(limited.session, outcome, "verified", None, check=True)).state
        == "verified"
    )


@pytest.mark.parametrize(
    ("call", "frames_max"),
    [
        ("labkeeper.connect().set({})", 2),
        ("asyncio.run(asyncio.wait_for(labkeeper.aio.connect().set({}), None))", math.inf),
    ],
    ids=["blocking", "asyncio"],
)
def test_ctrl_c_prints_the_line_that_stops_the_ramp(call, frames_max, site, lab):
    lab.set(LEVEL, 0, wait="verified")
    lab.until(LEVEL, near=0, within=0)
    # A shell starts a background job with SIGINT ignored, and Python would inherit that.
    script = (
        "import asyncio, signal, labkeeper.aio; signal.signal(signal.SIGINT, "
        "signal.default_int_handler); "
    )
    script += call.format(f"{LEVEL!r}, 900, ramp_per_s=1, wait='verified'")
    with subprocess.Popen(
        [sys.executable, "-c", script], env=site.env, stderr=subprocess.PIPE, text=True
    ) as process:
        try:
            lab.until(LEVEL, above=0, timeout=DEADLINE_S)
            process.send_signal(signal.SIGINT)
            printed = process.communicate(timeout=DEADLINE_S)[1]
        finally:
            process.kill()
    assert printed.count('  File "') <= frames_max and printed.count("A ramp continues") == 1, (
        printed
    )
    eval(re.search(r"^    (?:await )?(lab\.ramp.*)$", printed, re.MULTILINE)[1], {"lab": lab})
    until(lambda: lab.get(LEVEL).ramp.state == "stopped", "the ramp has stopped")
