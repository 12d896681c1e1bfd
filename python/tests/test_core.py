"""Plans against scripted nodes, without sockets and with a simulated clock."""

import random
import ssl
import warnings

import pytest
from scripted_nodes import (
    COMMAND_NOT_FOUND,
    DOWN,
    FROZEN,
    NO_LEADER,
    NOW,
    REVOKED,
    TAG,
    FakeSite,
    command_status,
    history_response,
)

import labkeeper
from labkeeper._plans import _commands, _control, _history, _tags
from labkeeper._rpc._session import make_id
from labkeeper._rpc._web import TransportError
from labkeeper._rpc._wire import pb


def test_oversized_request_is_rejected_before_it_is_sent():
    fake_site = FakeSite(FROZEN)
    with pytest.raises(labkeeper.Rejected) as refused:
        fake_site.set(reason="x" * 5_000_000)
    assert refused.value.code == "LAB5005" and not fake_site.sent


def test_command_is_retried_with_identical_bytes_at_discovered_nodes():
    fake_site = FakeSite(FROZEN, NO_LEADER, command_status("COMMITTED"))
    assert fake_site.set().state == "committed"
    assert [step.endpoint for step in fake_site.sent] == ["a", "b", "c"]
    assert len({step.request for step in fake_site.sent}) == 1
    assert fake_site.time < 1.5 and 8 < fake_site.time_left() < 10
    fake_site.set()
    assert fake_site.sent[-1].endpoint == "c", "the client stays with the responding node"


@pytest.mark.parametrize(
    ("timeout", "least", "most"), [("200ms", 150, 200), (0, 1, 1), ("1m", 500, 500)]
)
def test_node_waits_no_longer_than_the_timeout(timeout, least, most):
    fake_site = FakeSite(command_status("VERIFIED"))
    fake_site.set(wait="verified", timeout=timeout)
    assert least <= pb.SetSetpointRequest.FromString(fake_site.sent[0].request).wait_ms_max <= most


def test_key_that_is_repeated_within_one_millisecond_is_marked_as_a_replay():
    def first_command(_):
        response = command_status("COMMITTED")
        response.command.deadline_unix_ms = pb.SetSetpointRequest.FromString(
            fake_site.sent[0].request
        ).deadline_unix_ms
        return response

    fake_site = FakeSite(first_command)
    fake_site.session.nodes.clock.now = lambda: NOW
    assert [fake_site.set(key="point").replayed for _ in range(3)] == [False, True, True]
    assert all(
        pb.SetSetpointRequest.FromString(step.request).deadline_unix_ms <= (NOW + 10) * 1000
        for step in fake_site.sent
    )


def test_errors_claim_that_nothing_was_written_only_if_that_is_certain():
    seen = set()
    for seed in range(300):
        rng, returned = random.Random(seed), []
        responses = rng.sample(
            [
                FROZEN,
                DOWN,
                NO_LEADER,
                REVOKED,
                command_status("COMMITTED"),
                command_status("WRITTEN"),
            ],
            rng.randint(1, 4),
        )
        fake_site = FakeSite(
            lambda _, returned=returned, rng=rng, responses=responses: (
                returned.append(rng.choice(responses)) or returned[-1]
            )
        )
        error = fake_site.set(wait="written", check=False).error
        may_be_written = any(
            response is not DOWN and response is not REVOKED for response in returned
        )
        assert isinstance(error, labkeeper.Unreachable | labkeeper.Rejected) != may_be_written, seed
        assert (
            len({step.request for step in fake_site.sent if step.method.endswith("SetSetpoint")})
            == 1
        ), seed
        assert fake_site.time < 17 + 2, seed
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
def test_failed_command_raises_the_matching_error_and_is_not_retried(state, code, error):
    fake_site = FakeSite(command_status(state, code))
    with pytest.raises(error) as raised:
        fake_site.set(wait="verified")
    assert (
        raised.value.code,
        raised.value.remedy,
        raised.value.command.id,
        len(fake_site.sent),
    ) == (code, "Fix it.", "x", 1)


@pytest.mark.parametrize("slow_by", [300, -300])
def test_deadlines_use_the_site_time_and_warn_once(slow_by):
    fake_site = FakeSite(command_status("COMMITTED"), slow_by=slow_by)
    with warnings.catch_warnings(record=True, action="always") as warned:
        for fake_site.slow_by in (slow_by, slow_by, 0, 3600):
            fake_site.set()
            assert 9 < fake_site.time_left() < 11
    assert [warning.category for warning in warned] == [labkeeper.ClockWarning]


def test_any_response_reveals_a_correction_of_the_site_time(monkeypatch):
    fake_site = FakeSite(command_status("COMMITTED"))
    fake_site.set()
    monkeypatch.setattr("scripted_nodes.NOW", NOW + 3600)
    fake_site.slow_by = 3600
    fake_site.set()
    with pytest.warns(labkeeper.ClockWarning):
        fake_site.set()
    assert 9 < fake_site.time_left() < 11


def test_nothing_is_sent_to_a_foreign_or_uninitialized_node():
    fake_site = FakeSite(DOWN)
    fake_site.statuses = {"b": {"site_id": "theirs"}, "c": {"initialised": False}}
    with pytest.raises(
        labkeeper.Unreachable, match=r"b: it belongs to another site.*c: it belongs to no site"
    ):
        fake_site.set()
    assert {step.endpoint for step in fake_site.sent} == {"a"}


def test_attempt_timeout_grows_for_a_slow_site():
    assert FakeSite(
        lambda step: command_status("COMMITTED") if step.timeout > 1.5 else FROZEN
    ).set()


def test_wait_switches_away_from_a_node_without_a_quorum():
    fake_site = FakeSite(
        lambda step: command_status("COMMITTED" if step.endpoint == "a" else "VERIFIED")
    )
    fake_site.statuses = {"a": {"leader": ""}}
    assert fake_site.set(wait="verified").state == "verified"


@pytest.mark.parametrize(
    ("first", "then", "error"),
    [
        (command_status("COMMITTED"), REVOKED, labkeeper.StillGoing),
        (command_status("COMMITTED"), COMMAND_NOT_FOUND, labkeeper.OutcomeUnknown),
        (command_status("VERIFIED"), COMMAND_NOT_FOUND, type(None)),
        (command_status("UNKNOWN", "LAB3017"), REVOKED, labkeeper.OutcomeUnknown),
        (FROZEN, REVOKED, labkeeper.InDoubt),
    ],
)
def test_rejected_status_query_does_not_mark_the_command_as_rejected(first, then, error):
    fake_site = FakeSite(first)
    known = fake_site.set(check=False)
    fake_site.script = [then]
    assert (
        type(
            fake_site.run(
                _commands.wait_on(fake_site.session, known, "verified", 1, check=False)
            ).error
        )
        is error
    )


def test_each_write_without_control_has_its_own_error():
    fake_site = FakeSite()
    lock = _control.ControlLock(fake_site.session, "cryo/chiller", "", 30)
    lock.lost = labkeeper.ControlLost("broken", "LAB3042")
    lock.lost.by = "bob"
    fake_site.session.locks.append(lock)
    errors = [fake_site.set(key=key, check=False).error for key in "ab"]
    assert [(error.command.id, error.by) for error in errors] == [
        (make_id(key), "bob") for key in "ab"
    ]


def test_keyboard_interrupt_names_the_pending_command():
    with pytest.raises(KeyboardInterrupt, match=make_id("k")):
        FakeSite(KeyboardInterrupt()).set(key="k")


def test_keyboard_interrupt_says_how_to_stop_an_action():
    site = FakeSite(KeyboardInterrupt())
    with pytest.raises(KeyboardInterrupt) as interrupt:
        site.run(_commands.run(site.session, TAG, key="k"))
    assert interrupt.value.__notes__[-1].endswith(f"lab.cancel({make_id('k')!r})")


def test_a_key_has_the_same_id_in_every_version():
    assert make_id("scan-7/point-12") == "e359955a-6551-5696-8800-6750c9e1fa3b"


def test_interrupted_history_query_is_retried_and_keeps_its_gaps():
    gaps = [{"from_unix_ms": start, "to_unix_ms": start + 5, "reason": 1} for start in (15, 25, 35)]
    first, second = (
        history_response([10, 20], [1, 2], [1, 6], gaps=gaps, unit="K"),
        history_response([30], [3], [2], unit="mK"),
    )
    fake_site = FakeSite(*[[first]] * 200, FROZEN, [first], [second], [])
    history = fake_site.run(_history.history(fake_site.session, TAG))
    frame = history.to_pandas()
    assert list(frame.time.dt.as_unit("ms").astype("int64")) == [10, 15, 20, 25, 30, 35]
    assert list(frame.value.fillna(-1)) == [1, -1, -1, -1, 3, -1]
    assert list(frame.quality) == [
        "good",
        "bad:gap",
        "bad:timeout",
        "bad:gap",
        "uncertain:stale",
        "bad:gap",
    ]
    assert (frame.unit[0], frame.unit[4], history.gaps[0].reason) == ("K", "mK", "no_owner")


def test_export_leaves_complete_files_or_none(tmp_path):
    chunk = pb.ExportHistoryResponse(file="../day.parquet", data=b"half")
    fake_site = FakeSite([chunk], FROZEN)
    with pytest.raises(labkeeper.Unreachable):
        fake_site.run(_history.export(fake_site.session, TAG, "-1h", tmp_path))
    assert not list(tmp_path.iterdir())
    fake_site = FakeSite([chunk], FROZEN, [chunk, chunk], [])
    assert fake_site.run(_history.export(fake_site.session, TAG, "-1h", tmp_path)) == list(
        tmp_path.iterdir()
    )
    assert (tmp_path / "day.parquet").read_bytes() == b"halfhalf"


def test_export_from_an_incomplete_copy_warns(tmp_path):
    fake_site = FakeSite(
        [
            pb.ExportHistoryResponse(
                file="day.parquet", data=b"half", warning="samples may be missing"
            )
        ],
        [],
    )
    with pytest.warns(UserWarning, match="may be missing"):
        assert fake_site.run(_history.export(fake_site.session, TAG, "-1h", tmp_path))


def test_watch_reports_a_disconnect_once_and_then_the_removed_tags():
    def snapshot(*tags):
        return [
            pb.WatchTagsResponse(
                readings=[
                    {"tag": tag, "sample": {"value": {"integer": 4}, "quality": 1}} for tag in tags
                ]
            )
        ]

    fake_site = FakeSite(snapshot("s/d/a", "s/d/b"), *[FROZEN] * 30, snapshot("s/d/b"), REVOKED)
    watch = _tags.watch(fake_site.session, "**")
    first, lost, back = (fake_site.run(watch) for _ in range(3))
    assert [(update.connected, update["s/d/b"].quality) for update in (first, lost)] == [
        (True, "good"),
        (False, "bad:disconnected"),
    ]
    assert (lost["s/d/b"].value, list(back), back.removed) == (4, ["s/d/b"], ("s/d/a",))
    with pytest.raises(labkeeper.Rejected, match="LAB8003"):
        fake_site.run(watch)


def test_many_tags_are_covered_by_few_selectors():
    assert _tags.covering(["s/d/b", "s/d/a"]) == ["s/d/a", "s/d/b"]
    assert _tags.covering(f"s/d/t{n}" for n in range(65)) == ["s/d/*"]
    assert _tags.covering(f"s{n}/d/t" for n in range(65)) == ["*/*/*"]


def test_removed_node_is_named_as_the_cause():
    site = FakeSite(DOWN)
    site.statuses["a"] = {"removed": True}

    with pytest.raises(labkeeper.Unreachable, match="because it was removed"):
        site.set()


def test_untrusted_certificate_is_not_blamed_on_the_network():
    cause = ssl.SSLCertVerificationError("certificate verify failed")
    cause.verify_code = 20
    site = FakeSite(TransportError(cause, sent=False))

    with pytest.raises(labkeeper.Unreachable, match="is not trusted") as raised:
        site.set()
    assert "rekey" in raised.value.remedy
