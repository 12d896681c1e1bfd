"""What the client reads by itself: gRPC-Web, durations, times, addresses, credentials."""

import random
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from email.utils import formatdate

import pytest

from labkeeper._settings import Settings
from labkeeper._time import seconds, unix_ms
from labkeeper._web import Broken, Conversation, Refusal


def answer(messages, trailers=b"grpc-status:0\r\n", date=0):
    frames = [(0, message) for message in messages] + ([(0x80, trailers)] if trailers else [])
    body = b"".join(bytes([flag]) + len(data).to_bytes(4) + data for flag, data in frames)
    head = f"HTTP/1.1 200 OK\r\ncontent-type: application/grpc-web\r\ndate: {formatdate(date, usegmt=True)}\r\ncontent-length: {len(body)}"
    return f"{head}\r\n\r\n".encode() + body


def hear(data, chance):
    talk, messages = Conversation("lab-a:7600", ""), []
    talk.request("TagService/WatchTags", b"")
    while not talk.is_over:
        cut = chance.randint(1, 40)
        talk.receive(data[:cut])
        messages, data = messages + talk.take(), data[cut:]
    return messages, talk.date


def test_messages_arrive_however_they_are_cut_and_damage_is_only_ever_a_failed_call():
    for seed in range(500):
        chance = random.Random(seed)
        messages, date = [chance.randbytes(chance.randrange(60)) for _ in range(chance.randrange(4))], chance.randrange(2**32)
        data = bytearray(answer(messages, date=date))
        assert hear(bytes(data), chance) == (messages, date), seed
        with pytest.raises(Broken):
            hear(bytes(data[: chance.randrange(len(data))]), chance)
        data[chance.randrange(len(data))] = chance.randrange(256)
        with suppress(Broken, Refusal):
            hear(bytes(data), chance)


def test_a_stream_without_a_good_end_has_failed():
    with pytest.raises(Refusal, match="5 °C"):
        hear(answer([b"x"], b"grpc-status: 13\r\ngrpc-message: 5%20%C2%B0C\r\n"), random.Random(1))
    with pytest.raises(Broken, match="breaks off"):
        hear(answer([b"x"], None), random.Random(1))


def test_durations_add_up_and_anything_else_is_refused():
    chance, units = random.Random(1), {"ms": 0.001, "s": 1, "min": 60, "m": 60, "hours": 3600, "d": 86400}
    for _ in range(500):
        parts = [(chance.randrange(400) / 4, chance.choice(list(units))) for _ in range(chance.randint(1, 3))]
        text = chance.choice(["", " "]).join(f"{number:g}{unit}" for number, unit in parts)
        assert seconds(text) == pytest.approx(sum(number * units[unit] for number, unit in parts))
        at = chance.randrange(len(text))
        with pytest.raises(ValueError, match="no duration"):
            seconds(text[:at] + chance.choice("-,x!") + text[at:])
    for wrong in ("", "5", -1, float("nan"), float("inf")):
        with pytest.raises(ValueError, match="no duration"):
            seconds(wrong)


def test_times_are_utc_and_one_without_a_zone_is_not_guessed():
    for when in ("-1h", timedelta(hours=1), "1970-01-01T01:00", "1970-01-01T02:00+01:00", datetime(1970, 1, 1, 1, tzinfo=UTC)):
        assert unix_ms(when, now=7200) == 3_600_000
    for wrong in (datetime(2026, 1, 1), "yesterday", "1h", 5):
        with pytest.raises(ValueError, match="no time"):
            unix_ms(wrong, 0)


def test_addresses_as_people_write_them():
    assert Settings("lab-a, http://lab-b:7601/,[::1]:7602,", None, None, None).endpoints == ["lab-a:7600", "lab-b:7601", "[::1]:7602"]
    for wrong in ("", "lab-a:port", "lab-a:70000", "lab a", "a..b"):
        with pytest.raises(ValueError, match="lab-a:7600"):
            Settings(wrong, None, None, None)


def test_a_token_in_place_of_its_file_is_not_repeated(monkeypatch):
    monkeypatch.setenv("LABKEEPER_TOKEN_FILE", "lk_secret")
    with pytest.raises(FileNotFoundError, match="LABKEEPER_TOKEN_FILE") as caught:
        Settings("localhost", None, None, None)
    assert "lk_secret" not in str(caught.getrepr(style="native"))


def test_a_token_stays_on_this_machine_unless_there_is_tls(tmp_path, monkeypatch):
    file = tmp_path / "token"
    file.write_text("lk_secret\r\n", encoding="utf-8-sig")
    monkeypatch.setenv("LABKEEPER_TOKEN_FILE", str(file))
    assert Settings("localhost", None, None, None).token == "lk_secret"
    with pytest.raises(ValueError, match="in clear"):
        Settings("lab-a", None, None, None)
    with pytest.raises(ValueError, match="no certificate"):
        Settings("lab-a", None, None, file)
    monkeypatch.setenv("LABKEEPER_CREDENTIALS", str(file))
    for mode, error, words in ((0o644, PermissionError, "chmod 600"), (0o600, ValueError, "labkeeper login")):
        file.chmod(mode)
        with pytest.raises(error, match=words):
            Settings("localhost", None, None, None)
