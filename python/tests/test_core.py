"""Plans against scripted nodes, without sockets and in a time of their own."""

import random
import struct
import warnings

import pytest

import labkeeper
from labkeeper import _commands, _control, _history, _tags
from labkeeper._core import Clock, Give, More, Nodes, Open, Pause
from labkeeper._session import Session, make_id
from labkeeper._web import Broken, Refusal
from labkeeper._wire import pb

TAG, NOW = "cryo/chiller/target", 1_800_000_000
FROZEN, DOWN = Broken(TimeoutError()), Broken("refused", sent=False)
NO_LEADER, REVOKED = Refusal(14, "there is no leader", "LAB4001"), Refusal(16, "the token is revoked", "LAB8003")


def told(state, code="", message=""):
    error = {"code": code, "message": message, "remedy": "Mend it."} if code else None
    return pb.GetCommandResponse(
        command={"id": "x", "tag": TAG, "value": {"number": 20}, "state": f"COMMAND_STATE_{state}", "error": error}
    )


class World:
    """Nodes a, b and c. Each request but a greeting gets the script's next answer, and the last one for ever."""

    def __init__(self, *script, slow_by=0):
        self.script, self.slow_by, self.time, self.sent, self.statuses = list(script), slow_by, 0.0, [], {}
        self.session = Session(Nodes(["a"], Clock(lambda: NOW + self.time - self.slow_by, lambda: self.time)), "ann", 10)

    def answer(self, step):
        self.time += 0.001
        if isinstance(step, Pause):
            self.time += step.seconds
            return None
        if not isinstance(step, More) and step.method.endswith("GetClusterStatus"):
            status = {"initialised": True, "site_id": "ours", "leader": "a", "nodes": [{"grpc": name} for name in "abc"]}
            answer = pb.GetClusterStatusResponse(**status | self.statuses.get(step.endpoint, {}))
        else:
            self.sent.append(step)
            if isinstance(step, Open):
                return None
            answer = self.script.pop(0) if len(self.script) > 1 else self.script[0]
            answer = answer(step) if callable(answer) else answer
            self.time += step.patience if answer is FROZEN else 0.1
        if isinstance(answer, BaseException):
            return answer
        if isinstance(step, More):
            return [message.SerializeToString() for message in answer]
        return [answer.SerializeToString()], int(NOW + self.time)

    def do(self, plan):
        """What a plan gives next, or returns."""
        answer = None
        try:
            while not isinstance(step := plan.throw(answer) if isinstance(answer, BaseException) else plan.send(answer), Give):
                answer = self.answer(step)
        except StopIteration as end:
            return end.value
        return step.item

    def set(self, **more):
        return self.do(_commands.set(self.session, TAG, 20.0, **more))

    def life(self):
        """How long the latest command has left, by the site's clock."""
        return pb.SetSetpointRequest.FromString(self.sent[-1].request).deadline_unix_ms / 1e3 - NOW - self.time


def test_a_command_is_repeated_byte_for_byte_at_nodes_that_were_learnt():
    world = World(FROZEN, NO_LEADER, told("COMMITTED"))
    assert world.set().state == "committed"
    assert [step.endpoint for step in world.sent] == ["a", "b", "c"]
    assert len({step.request for step in world.sent}) == 1
    assert world.time < 1.5 and 8 < world.life() < 10
    world.set()
    assert world.sent[-1].endpoint == "c", "it stays with the node that answers"


def test_whatever_fails_it_never_says_that_nothing_was_driven_unless_that_is_sure():
    seen = set()
    for seed in range(300):
        chance, given = random.Random(seed), []
        answers = chance.sample([FROZEN, DOWN, NO_LEADER, REVOKED, told("COMMITTED"), told("WRITTEN")], chance.randint(1, 4))
        world = World(lambda _, given=given, chance=chance, answers=answers: given.append(chance.choice(answers)) or given[-1])
        error = world.set(wait="written", check=False).error
        may_be_driven = any(answer is not DOWN and answer is not REVOKED for answer in given)
        assert isinstance(error, labkeeper.Unreachable | labkeeper.Rejected) != may_be_driven, seed
        assert len({step.request for step in world.sent if step.method.endswith("SetSetpoint")}) == 1, seed
        assert world.time < 17 + 2, seed
        seen.add(type(error).__name__)
    assert seen == {"NoneType", "Unreachable", "Rejected", "InDoubt", "StillGoing"}


@pytest.mark.parametrize(
    ("state", "code", "error"),
    [
        ("REJECTED", "LAB3005", labkeeper.Rejected),
        ("REJECTED", "LAB3008", labkeeper.Expired),
        ("CANCELLED", "LAB3016", labkeeper.Cancelled),
        ("SUPERSEDED", "LAB3010", labkeeper.Superseded),
        ("FAILED", "LAB3011", labkeeper.DeviceFailed),
        ("UNKNOWN", "LAB3017", labkeeper.OutcomeUnknown),
        ("UNSPECIFIED", "LAB3999", labkeeper.OutcomeUnknown),
    ],
)
def test_an_end_is_raised_by_its_kind_and_never_repeated(state, code, error):
    world = World(told(state, code))
    with pytest.raises(error) as raised:
        world.set(wait="verified")
    assert (raised.value.code, raised.value.remedy, raised.value.command.id, len(world.sent)) == (code, "Mend it.", "x", 1)


@pytest.mark.parametrize("slow_by", [300, -300])
def test_deadlines_are_counted_by_the_sites_clock_with_one_warning(slow_by):
    world = World(told("COMMITTED"), slow_by=slow_by)
    with warnings.catch_warnings(record=True, action="always") as warned:
        for world.slow_by in (slow_by, slow_by, 0, 3600):
            world.set()
            assert 9 < world.life() < 11
    assert [warning.category for warning in warned] == [labkeeper.ClockWarning]


def test_nothing_is_sent_to_a_node_of_another_site_or_of_none():
    world = World(DOWN)
    world.statuses = {"b": {"site_id": "theirs"}, "c": {"initialised": False}}
    with pytest.raises(labkeeper.Unreachable, match=r"b: it belongs to another site.*c: it belongs to no site"):
        world.set()
    assert {step.endpoint for step in world.sent} == {"a"}


def test_a_slow_site_gets_more_patience():
    assert World(lambda step: told("COMMITTED") if step.patience > 1.5 else FROZEN).set()


def test_a_wait_leaves_a_node_without_a_majority():
    world = World(lambda step: told("COMMITTED" if step.endpoint == "a" else "VERIFIED"))
    world.statuses = {"a": {"leader": ""}}
    assert world.set(wait="verified").state == "verified"


FORGOTTEN = Refusal(5, "no such command", "LAB3014")


@pytest.mark.parametrize(
    ("first", "then", "error"),
    [
        (told("COMMITTED"), REVOKED, labkeeper.StillGoing),
        (told("COMMITTED"), FORGOTTEN, labkeeper.OutcomeUnknown),
        (told("VERIFIED"), FORGOTTEN, type(None)),
        (told("UNKNOWN", "LAB3017"), REVOKED, labkeeper.OutcomeUnknown),
        (FROZEN, REVOKED, labkeeper.InDoubt),
    ],
)
def test_a_refused_question_is_not_a_refused_command(first, then, error):
    world = World(first)
    known = world.set(check=False)
    world.script = [then]
    assert type(world.do(_commands.wait_on(world.session, known, "verified", 1, check=False)).error) is error


def test_each_write_without_control_has_its_own_error():
    world = World()
    hold = _control.Hold(world.session, "cryo/chiller", "", 30)
    hold.lost = labkeeper.ControlLost("broken", "LAB3042")
    hold.lost.by = "bob"
    world.session.holds.append(hold)
    errors = [world.set(key=key, check=False).error for key in "ab"]
    assert [(error.command.id, error.by) for error in errors] == [(make_id(key), "bob") for key in "ab"]


def test_an_interrupt_names_the_command_that_may_go_on():
    with pytest.raises(KeyboardInterrupt, match=make_id("k")):
        World(KeyboardInterrupt()).set(key="k")


def test_a_key_has_the_same_id_in_every_version():
    assert make_id("scan-7/point-12") == "e359955a-6551-5696-8800-6750c9e1fa3b"


def stretch(times, values, qualities, **more):
    time_ms, value = struct.pack(f"<{len(times)}q", *times), struct.pack(f"<{len(times)}d", *values)
    return pb.QueryHistoryResponse(tags=[{"tag": TAG, "time_ms": time_ms, "value": value, "quality": bytes(qualities), **more}])


def test_history_that_breaks_off_late_is_whole_and_its_gaps_stay_gaps():
    gaps = [{"from_unix_ms": start, "to_unix_ms": start + 5, "reason": 1} for start in (15, 25, 35)]
    first, second = stretch([10, 20], [1, 2], [1, 6], gaps=gaps, unit="K"), stretch([30], [3], [2], unit="mK")
    world = World(*[[first]] * 200, FROZEN, [first], [second], [])
    history = world.do(_history.history(world.session, TAG))
    frame = history.to_pandas()
    assert list(frame.time.astype("int64")) == [10, 15, 20, 25, 30, 35]
    assert list(frame.value.fillna(-1)) == [1, -1, -1, -1, 3, -1]
    assert list(frame.quality) == ["good", "bad:gap", "bad:timeout", "bad:gap", "uncertain:stale", "bad:gap"]
    assert (frame.unit[0], frame.unit[4], history.gaps[0].reason) == ("K", "mK", "no_owner")


def test_an_export_leaves_whole_files_or_none(tmp_path):
    piece = pb.ExportHistoryResponse(file="../day.parquet", data=b"half")
    world = World([piece], FROZEN)
    with pytest.raises(labkeeper.Unreachable):
        world.do(_history.export(world.session, TAG, "-1h", tmp_path))
    assert not list(tmp_path.iterdir())
    world = World([piece], FROZEN, [piece, piece], [])
    assert world.do(_history.export(world.session, TAG, "-1h", tmp_path)) == list(tmp_path.iterdir())
    assert (tmp_path / "day.parquet").read_bytes() == b"halfhalf"


def test_a_watch_says_once_that_it_is_disconnected_and_what_went_meanwhile():
    def snapshot(*tags):
        return [pb.WatchTagsResponse(readings=[{"tag": tag, "sample": {"value": {"integer": 4}, "quality": 1}} for tag in tags])]

    world = World(snapshot("s/d/a", "s/d/b"), *[FROZEN] * 30, snapshot("s/d/b"), REVOKED)
    watch = _tags.watch(world.session, "**")
    first, lost, back = (world.do(watch) for _ in range(3))
    assert [(update.connected, update["s/d/b"].quality) for update in (first, lost)] == [(True, "good"), (False, "bad:disconnected")]
    assert (lost["s/d/b"].value, list(back), back.removed) == (4, ["s/d/b"], ("s/d/a",))
    with pytest.raises(labkeeper.Rejected, match="LAB8003"):
        world.do(watch)


def test_many_tags_are_covered_by_few_selectors():
    assert _tags.covering(["s/d/b", "s/d/a"]) == ["s/d/a", "s/d/b"]
    assert _tags.covering(f"s/d/t{n}" for n in range(65)) == ["s/d/*"]
    assert _tags.covering(f"s{n}/d/t" for n in range(65)) == ["*/*/*"]
