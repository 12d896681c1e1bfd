"""A driver process without a node: its port, its lease timer and `driver host`."""

import contextlib
import io
import random
import socket

import pytest
from harness import until
from rigging import RIG, Leased, boot_ns, hosted, recorder, state_of, tool, writes_late

from labkeeper._rpc._wire import pb
from labkeeper.driver import DeviceError, Driver, Link, Pushed, action, tag
from labkeeper.driver._execution._port import ConfigError, Port
from labkeeper.driver._execution._pushes import CREDIT, Pushes
from labkeeper.driver._twin import host_port
from labkeeper.driver.bench import Bench, Crashed

ON = {"tag": "on", "value": {"boolean": True}}
HELLO = {
    "protocol": 1,
    "device": "d",
    "digest": "0",
    "class_name": "C",
    "link": "l",
    "settings": {"s": {"integer": 1}},
    "timeout_ms": 9,
}
GOLDEN = [
    (pb.ToDriver(hello=HELLO), "0a19 0801 120164 1a0130 220143 2a016c 32070a017312021002 3809"),
    (
        pb.ToDriver(hello={"endpoint": "e", "token": "t", "authority": "a"}),
        "0a09 420165 4a0174 520161",
    ),
    (pb.ToDriver(describe=True), "1001"),
    (pb.ToDriver(open=True), "1801"),
    (pb.ToDriver(read="on"), "22026f6e"),
    (pb.ToDriver(write=ON, begin_by=7), "2a08 0a026f6e 12020801 7807"),
    (pb.ToDriver(run=ON), "3208 0a026f6e 12020801"),
    (pb.ToDriver(close=True), "3801"),
    (pb.ToDriver(lease={"until": 5, "credit": 6}), "4204 0805 1006"),
    (pb.ToDriver(received=b""), "4a00"),
    (pb.ToDriver(failure={"kind": "TIMEOUT", "message": "m"}), "5205 0801 12016d"),
    (pb.FromDriver(hello=1), "0801"),
    (
        pb.FromDriver(description={"read": ["a"], "pushed": ["b"], "written": ["c"], "run": ["d"]}),
        "120c 0a0161 120162 1a0163 220164",
    ),
    (pb.FromDriver(done={"integer": -3}), "1a02 1005"),
    (pb.FromDriver(failure={"kind": "REFUSED"}), "2202 0802"),
    (pb.FromDriver(send={"data": b"x", "afresh": True}), "2a05 0a0178 1001"),
    (pb.FromDriver(send={"data": b"x", "receive_ms": 9}), "2a05 0a0178 1809"),
    (pb.ToDriver(hello={"receives_after_send": True}), "0a03 c80101"),
    (pb.FromDriver(receive=9), "3009"),
    (pb.FromDriver(push={"samples": [ON], "dropped": 2}), "3a0c 0a080a026f6e12020801 1002"),
    (pb.FromDriver(ended="x"), "420178"),
]


def test_golden_frames():
    for message, body in GOLDEN:
        frame, written = len(bytes.fromhex(body)).to_bytes(4) + bytes.fromhex(body), io.BytesIO()
        port = Port(io.BytesIO(frame), written)
        port.send(message)
        assert (written.getvalue(), port.receive(type(message))) == (frame, message)


def test_pushes_respect_their_credit_and_count_every_drop():
    for seed in range(10):
        rng, pushes, credit, sent, dropped, last = random.Random(seed), Pushes(), CREDIT, [], 0, {}
        for value in range(5_000):
            last[name := rng.choice("abc")] = value
            pushes.add(name, value)
            if rng.random() < 0.01 or value == 4_999:
                pushes.grant(more := rng.randrange(3, 50))
                credit += more
                while pushes.is_ready():
                    batch = pushes.take()
                    sent, dropped = sent + batch.samples, dropped + sum(batch.dropped.values())
                assert len(sent) <= credit, seed
        assert (dict(sent), len(sent) + dropped) == (last, 5_000), seed
        assert [value for _, value in sent[:CREDIT]] == list(range(CREDIT)), seed


def test_discarded_pushes_are_counted_with_and_without_credit():
    pushes = Pushes()
    pushes.start(10)
    pushes.add_block([1.0, 2.0], {"a": [1, 2], "b": [1, 2]})
    for value in range(2 * CREDIT):
        pushes.add("a", value)
    pushes.grant(1)
    pushes.add("c", 1)
    assert pushes.discard().dropped == {"a": 2 * CREDIT + 2, "b": 2, "c": 1}
    pushes.grant(10)
    assert not pushes.is_ready()


def test_lines_do_not_depend_on_chunking():
    for seed in range(200):
        rng, link = random.Random(seed), Link()
        link.receive_end = rng.choice(["\n", "\r\n", ">>"])
        lines = ["".join(rng.choices("1.e°C", k=rng.randrange(6))) for _ in range(5)]
        stream = io.BytesIO("".join(line + link.receive_end for line in lines).encode("latin-1"))
        link._receive = lambda stream=stream, rng=rng: stream.read(rng.randrange(1, 9))
        assert [link.line() for _ in lines] == lines, seed


def test_invalid_driver_class_is_rejected_at_definition():
    def level(self) -> float: ...
    async def waits(self) -> float: ...

    for definition, pattern in [
        (lambda: tag(lambda self: 1), "annotate the return type"),
        (lambda: tag(waits), "remove async"),
        (lambda: tag(level).write(level), "name it write_level"),
        (lambda: action(lambda self, a, b: None), "annotate a as"),
        (lambda: type("Shutter", (Driver,), {"open": action(lambda self: None)}), "another name"),
        (lambda: Pushed(bool).plain("0"), "declared as bool"),
        (lambda: Pushed(int).plain(1.5), "declared as int"),
    ]:
        with pytest.raises(TypeError, match=pattern):
            definition()


def test_process_survives_an_expected_error_but_not_a_bug():
    with Bench(RIG.folder, "Valve", timeout=20) as bench:
        first = bench.read("pid")
        with pytest.raises(DeviceError, match="not thirteen"):
            bench.write("level", 13)
        with pytest.raises(DeviceError, match="another command"):
            bench.run("do", "one\ntwo")
        assert bench.read("pid") == first
        with pytest.raises(Crashed, match=r"(?s)KeyError.*rig.py"):
            bench.run("do", "bug")
        assert bench.read("pid") != first
        bench.run("do", "hold 2")
        assert bench.longest_silence > 1
    with (
        Bench(RIG.folder, "Valve", settings={"cabel": 1}) as bench,
        pytest.raises(ConfigError, match=r"cabel.*settings"),
    ):
        bench.open()


@pytest.mark.parametrize("has_timer", [True, False])
def test_only_the_timer_prevents_a_late_write_from_a_stopped_process(has_timer):
    assert writes_late(has_timer, lease=1.5) != has_timer


def test_lease_expiry_kills_a_process_holding_the_gil_and_its_children():
    with recorder() as instrument, contextlib.closing(Leased(instrument)) as process:
        process.do("overdue", begin_by=boot_ns())
        assert "too late" in next(process.responses).failure.message
        process.do("child")
        [child] = until(lambda: instrument.twin.received[1:], "it has a child")
        assert state_of(child) != "Z"
        process.lease(0.5)
        process.do("hold 100")
        until(lambda: state_of(process.pid) == state_of(child) == "Z", "both have ended", 20)


@contextlib.contextmanager
def connected(link, epoch, segment="hall"):
    with (
        socket.create_connection(host_port(link.removeprefix("host://")), 60) as node,
        node.makefile("rwb") as file,
    ):
        node.sendall(f"LABKEEPER-GATE/1 segment={segment} epoch={epoch} node=a\n".encode())
        port = Port(file, file)

        def exchange(**request):
            port.send(pb.ToDriver(**request))
            while (message := port.receive(pb.FromDriver)).HasField("push"):
                port.send(pb.ToDriver(lease={}))
            return message

        yield file.readline(), exchange


def test_host_serves_only_the_newest_epoch_even_after_a_restart(tmp_path):
    hello, state = (
        {"protocol": 1, "class_name": "Valve", "digest": RIG.digest()},
        tmp_path / "state",
    )
    with recorder() as instrument:
        with hosted(instrument, state) as link, connected(link, 7) as (_, exchange):
            for invalid in ({"class_name": "Gauge"}, {"digest": "0" * 32}):
                assert "the host has Valve" in exchange(hello=hello | invalid).failure.message
            assert "speaks protocol 3" in exchange(hello=hello | {"protocol": 3}).failure.message
            assert exchange(hello=hello | {"protocol": 2}).hello == 1
            previous = exchange(read="pid").done.integer
            with connected(link, 8) as (response, _):
                assert (response, state_of(previous)) == (b"OK\n", "Z")
        with hosted(instrument, state) as link:
            for handshake, refusal in [
                ((7,), b"STALE epoch=8\n"),
                ((9, "yard"), b"DOWN this host"),
                (("x",), b""),
            ]:
                with connected(link, *handshake) as (response, _):
                    assert response[:14] == refusal
    state.write_text("somebody's notes")
    assert "not a host's state" in tool(
        "host",
        RIG.folder,
        "--class",
        "Valve",
        "--listen",
        "127.0.0.1:0",
        "--state",
        state,
        status=2,
    )
