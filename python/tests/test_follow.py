"""`lab.follow`, against scripted nodes and a real one. test_site_fixture.py follows across a killed
node.
"""

import asyncio
import json
import pickle
import random
import struct
from contextlib import aclosing
from itertools import pairwise

import pytest
from scripted_nodes import FROZEN, NOW, FakeSite

import labkeeper
import labkeeper.aio
from labkeeper._plans._follow import Batch, Position, follow
from labkeeper._rpc._core import Call, OpenStream
from labkeeper._rpc._web import Refusal, TransportError
from labkeeper._rpc._wire import pb

TAG, T0, DAY_MS = "cryo/chiller/flow", NOW * 1000, 86_400_000
NO_GAPS, RESET = pb.QueryHistoryResponse(), TransportError("connection reset")


def run(*values, kind="f64", quality=None, **more):
    columns = {
        "time_ms": struct.pack(f"<{len(values)}q", *[T0] * len(values)),
        "value": struct.pack(f"<{len(values)}d", *values),
    }
    return pb.TagHistory(
        tag=TAG, type=kind, quality=quality or b"\1" * len(values), **columns, **more
    )


def samples(*values):
    return pb.FollowHistoryResponse(tags=[run(*values)])


def position(record, until_ms=T0, epoch=1, segment="cryo"):
    return pb.FollowHistoryResponse(
        positions=[{"segment": segment, "epoch": epoch, "next": record, "until_unix_ms": until_ms}]
    )


def gaps(*periods):
    found = [
        {"from_unix_ms": start, "to_unix_ms": end, "reason": f"HISTORY_GAP_REASON_{reason}"}
        for start, end, reason in periods
    ]
    return pb.QueryHistoryResponse(tags=[{"tag": TAG, "gaps": found}])


def batches(fake_site, count, *arguments):
    plan = follow(fake_site.session, TAG, *arguments)
    return [fake_site.run(plan) for _ in range(count)]


def opened(fake_site):
    return [
        (step.endpoint, pb.FollowHistoryRequest.FromString(step.request))
        for step in fake_site.sent
        if isinstance(step, OpenStream)
    ]


def spans(batch):
    return [
        (round(gap.start.timestamp() * 1e3), round(gap.end.timestamp() * 1e3), gap.reason)
        for gap in batch.gaps
    ]


def test_samples_without_their_position_are_requested_again_and_yielded_once():
    fake_site = FakeSite(
        NO_GAPS,
        [position(5), samples(1), position(6), samples(2)],
        RESET,
        [position(6), samples(2, 3), position(8)],
    )
    assert [[sample.value for sample in batch] for batch in batches(fake_site, 3)] == [
        [],
        [1],
        [2, 3],
    ]
    assert [
        (node, [at.next for at in request.positions]) for node, request in opened(fake_site)
    ] == [("a", []), ("b", [6])]


def timed(tag, times):
    """Returns a message in which each sample's value is its time. Every thousandth sample also has
    that value as a text.
    """
    columns = {
        "time_ms": struct.pack(f"<{len(times)}q", *times),
        "value": struct.pack(f"<{len(times)}d", *times),
    }
    text = {row: str(time) for row, time in enumerate(times) if time % 1_000 == 0}
    return pb.FollowHistoryResponse(
        tags=[pb.TagHistory(tag=tag, type="i64", quality=b"\1" * len(times), text=text, **columns)]
    )


def records(*ends, segment="cryo"):
    """Scripts a stream that has a position at each of `ends`. Record n has two samples at n ms, and
    one tag is in reverse order.
    """
    messages = [position(0, segment=segment)]
    for start, end in pairwise((0, *ends)):
        messages += [
            timed("cryo/a/b", range(start, end)),
            timed(TAG, range(start, end)[::-1]),
            position(end, segment=segment),
        ]
    return FakeSite(NO_GAPS, messages)


def read_until(fake_site, stored, last_record):
    plan, result = follow(fake_site.session, TAG, stored), []
    while not result or max(Position.parse(result[-1].position).streams.values())[0] < last_record:
        result.append(fake_site.run(plan))
    return result


@pytest.mark.parametrize("ends", [(16_000, 18_000), (18_000,), (2_000, 12_000, 18_000)])
def test_large_file_is_yielded_in_small_batches_that_resume_at_a_node_with_other_files(ends):
    _, first, second = batches(records(16_000), 3)
    assert (len(first), len(second)) == (10_000, 10_000)
    rest = read_until(records(*ends), first.position, 18_000)
    assert max(map(len, rest)) <= 10_000 and "partial" not in rest[-1].position
    received = [sample for batch in (first, *rest) for sample in batch]
    for tag in ("cryo/a/b", TAG):
        assert sorted(sample.value for sample in received if sample.tag == tag) == list(
            range(18_000)
        )
    assert all(sample.value == round(sample.time.timestamp() * 1e3) for sample in received)


@pytest.mark.parametrize("ends", [(), (2_000,)])
def test_late_sample_in_a_later_record_is_not_taken_for_a_yielded_one(ends):
    stored = batches(records(8_000), 2)[1].position
    messages = [position(0)]
    for start, end in pairwise((0, *ends, 9_000)):
        late = [timed("cryo/a/late", [4_000])] if end == 9_000 else []
        messages += [
            timed("cryo/a/b", range(start, end)),
            timed(TAG, range(start, end)),
            *late,
            position(end),
        ]
    received = [
        sample
        for batch in read_until(FakeSite(NO_GAPS, messages), stored, 9_000)
        for sample in batch
    ]
    assert [sample.value for sample in received if sample.tag == "cryo/a/late"] == [4_000]
    assert {sample.value for sample in received if sample.tag == TAG} >= set(range(5_000, 9_000))


@pytest.mark.parametrize(("end", "expected"), [(8_000, 6_000), (9_000, 18_000)])
def test_partly_yielded_import_is_repeated_only_if_it_was_merged_with_further_records(
    end, expected
):
    stored = batches(records(8_000, segment="cryo+imported"), 2)[1].position
    assert sum(map(len, read_until(records(end, segment="cryo+imported"), stored, end))) == expected


def test_glob_without_a_match_warns(lab):
    with pytest.warns(labkeeper.NoMatchWarning) as caught:
        next(lab.follow(["cyro/**", "cryo/**", "vacuum/**@setpoint"]))
    assert [str(warning.message).split("'")[1] for warning in caught] == ["cyro/**"]


def test_quiet_stream_stays_open_until_its_node_loses_the_quorum():
    def partition(_):
        fake_site.statuses["a"] = {"leader": ""}
        return FROZEN

    fake_site = FakeSite(
        NO_GAPS, [position(5)], FROZEN, FROZEN, partition, [position(5), samples(1), position(6)]
    )
    assert len(batches(fake_site, 2)[1]) == 1
    assert [node for node, _ in opened(fake_site)] == ["a", "b"]


def test_position_from_before_the_first_record_resumes_at_the_first_record():
    script = NO_GAPS, [pb.FollowHistoryResponse()]
    [first] = batches(FakeSite(*script), 1)
    batches(resumed := FakeSite(*script), 1, first.position.encode())
    assert opened(resumed)[0][1].everything


def test_gaps_are_reported_once_even_if_the_follower_restarts_before_their_query():
    imported = position(1, 5, segment="cryo+imported")
    stored = batches(FakeSite(NO_GAPS, [position(5), position(6, T0 + 4_000), imported]), 3)[
        -1
    ].position
    found = gaps(
        (T0 - 50, T0 + 900, "DISK"),
        (T0 + 1_000, T0 + 2_000, "NOT_RECORDED"),
        (T0 + 4_000, T0 + 6_000, "NO_OWNER"),
    )
    fake_site = FakeSite(
        NO_GAPS,
        [position(6), position(1, T0 + 7_000, epoch=2), position(2, T0 + 8_000, epoch=2)],
        found,
    )
    assert list(map(spans, batches(fake_site, 3, stored))) == [
        [],
        [(T0, T0 + 900, "disk"), (T0 + 4_000, T0 + 6_000, "no_owner")],
        [],
    ]


def test_samples_that_expired_before_the_follower_returned_are_a_gap():
    retained = pb.CheckHistoryResponse(from_unix_ms=T0 + 2 * DAY_MS)
    fake_site = FakeSite(NO_GAPS, [position(5), position(900, T0 + 3 * DAY_MS)], gaps(), retained)
    assert spans(batches(fake_site, 2)[1]) == [(T0, T0 + 2 * DAY_MS, "expired")]


def test_stream_that_always_fails_raises_instead_of_retrying_forever():
    def respond(step):
        if isinstance(step, Call):
            return NO_GAPS
        return (
            [position(5)]
            if isinstance(fake_site.sent[-2], OpenStream)
            else Refusal(13, "reading the history failed")
        )

    with pytest.raises(labkeeper.Unreachable, match="reading the history failed"):
        batches(fake_site := FakeSite(respond), 2)


def test_damaged_position_is_refused_or_still_usable():
    valid = Position(
        "ours",
        {("cryo", 1): (5, T0), ("cryo", 2): (0, -(2**63))},
        {"cryo": (1, T0)},
        {(("cryo", 2, 9),): T0},
    )
    assert Position.parse(str(valid)) == valid
    rng, refused = random.Random(43), 0
    for _ in range(2_000):
        at = rng.randrange(len(text := str(valid)))
        text = (
            text[:at]
            + rng.choice(["", "null", "-", '"', "[", "9" * 20, ".5", ",1", "{}"])
            + text[at + rng.randrange(4) :]
        )
        try:
            parsed = Position.parse(text)
        except ValueError as error:
            refused += "is not a position" in str(error)
        else:
            parsed.advanced(position(6).positions, []).unchecked()
            parsed.yielded_until(position(6, epoch=2).positions, [])
    assert refused > 1_000
    with pytest.raises(ValueError, match="from the site theirs"):
        batches(FakeSite(), 1, str(Position("theirs")))


def test_samples_have_the_type_of_their_tag_and_convert_to_strict_json():
    runs = [
        run(1, kind="bool"),
        run(3, 0.5, 0, kind="u64", text={2: str(2**64 - 1)}),
        run(0, kind="string(8)", text={0: "12"}),
        run(float("inf"), 7, quality=b"\1\0"),
    ]
    batch = pickle.loads(pickle.dumps(Batch(runs, "here")))
    assert repr([sample.value for sample in batch]) == repr(
        [True, 3, 0.5, 2**64 - 1, "12", float("inf"), None]
    )
    assert [json.loads(sample.to_json())["value"] for sample in batch][-3:] == ["12", None, None]
    assert (batch.position, len(batch.to_pandas())) == ("here", 7)


def test_asyncio_client_resumes_from_the_position_of_the_blocking_one(site, lab):
    tag = "furnace/rack/level@setpoint"
    with pytest.raises(labkeeper.Rejected, match="not a tag"):
        next(lab.follow("furnace/rack/lever"))
    stored = next(lab.follow(tag)).position
    for volts in (11, 12):
        lab.set("furnace/rack/level", volts, wait="verified")

    async def resume():
        values = []
        async with (
            labkeeper.aio.connect(site.endpoints, timeout=60) as lab,
            aclosing(lab.follow(tag, stored)) as stream,
        ):
            while 12 not in values:
                values += [sample.value for sample in await anext(stream)]
        return values

    assert asyncio.run(resume()) == [11, 12]
