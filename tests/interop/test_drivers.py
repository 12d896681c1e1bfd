"""The same tests for the EPICS, OPC UA and SECoP drivers, against each third-party server."""

import contextlib
import json
import os
import random
import socket
import threading
import time
import tomllib

import peers
import pytest
from harness import Process, free_port, until
from support import HEAD, DelayingProxy, reading, running_site

import labkeeper
from labkeeper.driver._site_file import _value

QUICK = [peers.BaseIoc, peers.Asyncua, peers.Frappy]
OTHERS = [peers.CaprotoIoc, peers.NodeOpcua]
ALL = [pytest.param(kind, marks=pytest.mark.quick) for kind in QUICK] + OTHERS
ROUNDS = int(os.environ.get("LABKEEPER_ROUNDS", "20"))


def tag(name):
    return f"hall/dev/{name}"


@pytest.fixture(scope="module", params=ALL)
def site(request, tmp_path_factory):
    """One node and its peer, which the tests that inject no fault share."""
    directory = tmp_path_factory.mktemp("site")
    with (
        request.param(directory / "peer") as peer,
        running_site(directory, peer.site_toml(), secrets=peer.secrets) as site,
    ):
        site.peer = peer
        reading(site.lab, tag("level"))
        yield site


@pytest.fixture(params=QUICK)
def peer(request, tmp_path):
    """One server for each driver."""
    with request.param(tmp_path / "peer") as peer:
        yield peer


@pytest.mark.parametrize(
    ("name", "value"),
    [("level", 42.5), ("count", -123456), ("flag", True), ("mode", 2), ("note", "sample 7 µ")],
)
def test_each_type_is_written_and_verified(site, name, value):
    if isinstance(site.peer, peers.CaprotoIoc) and name == "note":
        value = "sample 7"
    assert site.lab.set(tag(name), value, wait="verified").state == "verified"
    assert site.lab.measure(tag(name)).value == value


def test_action_runs_once(site):
    before = reading(site.lab, tag("pulses")).value
    for _ in range(2):
        site.lab.run(tag("pulse"), key="once")
    reading(site.lab, tag("pulses"), value=before + 1)
    assert site.lab.measure(tag("pulses")).value == before + 1


def test_monitor_survives_edits_of_other_devices_at_its_server(site):
    device = tomllib.loads(site.text)["devices"]["dev"]
    level = {
        key: value
        for key, value in device["tags"]["level"].items()
        if key not in ("access", "limits")
    }
    level |= {} if isinstance(site.peer, peers.Frappy) else {"monitor": True}
    keys = "".join(
        f"{key} = {_value(value)}\n"
        for key, value in (device | {"poll": "1h", "tags": {"level": level}}).items()
    )
    # The steps exceed the record's monitor deadband.
    for value, names in [(60, ["b"]), (70, ["a", "b"]), (80, ["b", "c"])]:
        site.apply(site.text + "".join(f"\n[devices.{name}]\n{keys}" for name in names))
        for name in names:
            reading(site.lab, f"hall/{name}/level")
        site.lab.set(tag("level"), value, wait="verified")
        for name in names:
            reading(site.lab, f"hall/{name}/level", value=value)
    site.apply(site.text)


def test_array_and_one_element(site):
    reading(site.lab, tag("trace"))
    assert list(site.lab.array(tag("trace")).value) == [1.5, 2.5, 3.5]
    reading(site.lab, tag("third"), value=3.5)


def test_qualities_come_from_the_server_and_affect_only_their_tag(site):
    expected = {
        "broken": "bad:device_error",
        "missing": "bad:configuration",
        "misfit": "bad:protocol",
        "level": "good",
    }
    expected |= {"undefined": "bad:no_value", "doubtful": "uncertain:source", "high": "good"}
    tags = site.lab.get("hall/dev/*")
    for name, quality in expected.items():
        if tag(name) in tags:
            assert bool(reading(site.lab, tag(name), quality).why) == (quality != "good")


def test_refused_and_unfitting_writes_fail_with_the_reason(site):
    with pytest.raises(labkeeper.DeviceFailed, match=r"(?i)refused|deny|denied|writable|readonly"):
        site.lab.set(tag("denied"), 2, wait="verified")
    with pytest.raises(labkeeper.DeviceFailed, match=r"cannot hold|the node's maximum"):
        site.lab.set(tag("count"), 1 << 40, wait="verified")
    with pytest.raises(labkeeper.DeviceFailed, match="defines no state 7"):
        site.lab.set(tag("mode"), 7, wait="verified")
    assert site.lab.measure(tag("denied")).value == 1


def test_probe_shows_types_units_and_values(site):
    found = json.loads(site.cli("device", "probe", *site.peer.probe_arguments(), "--json"))
    level = next(variable for variable in found["variables"] if variable["name"].endswith("level"))
    assert (level["type"], level["unit"], level["access"], level["limits"], level["quality"]) == (
        "f64",
        "K",
        "rw",
        [0, 100],
        "good",
    )
    assert float(level["value"]) == site.lab.measure(tag("level")).value
    assert all(
        f'{key} = "{value}"' in site.peer.device_keys() for key, value in found["device"].items()
    )


def test_probe_of_the_web_ui_suggests_tags_that_the_site_reads(site):
    def explore(device):
        query = "T:level, T:mode" if isinstance(site.peer, peers.Ioc) else ""
        return site.lab._execute(
            site.lab._session.call(
                "SiteEditService/ExploreDevice", json=json.dumps(device), query=query
            )
        )

    text = site.peer.site_toml(with_tags=False)
    device = tomllib.loads(text)["devices"]["dev"]
    site.apply(HEAD)
    try:
        # The user does not know the server's identity yet.
        identity = dict(
            explore({key: device[key] for key in ("segment", "driver", "address")}).device_keys
        )
        assert identity == {
            key: device[key] for key in ("fingerprint", "equipment_id") if key in device
        }
        level = next(found for found in explore(device).tags if found.source.endswith("level"))
        # The form drops the keys for writing.
        keys = {
            key: value
            for key, value in json.loads(level.json).items()
            if key not in ("access", "limits", "verify")
        }
        site.apply(f"{text}tags.level = {_value(keys)}")
        assert (reading(site.lab, tag("level")).unit, level.problem) == ("K", "")
        assert site.lab.measure(tag("level")).value == float(level.value)
        assert explore(device).configured_as == "dev"
    finally:
        site.apply(site.text)


def test_import_gives_units_limits_and_labels_and_a_verified_setpoint(site):
    file = site.dir / "imported.toml"

    def imported(*options):
        file.write_text(site.peer.site_toml(with_tags=False))
        site.cli("site", "import", file, *site.peer.import_arguments(), *options)
        return {
            name.removeprefix("t_"): tag
            for name, tag in tomllib.loads(file.read_text())["devices"]["dev"]["tags"].items()
        }

    assert not any("access" in tag for tag in imported().values())
    tags = imported("--writable")
    assert (tags["level"]["unit"], tags["level"]["limits"], tags["level"]["description"]) == (
        "K",
        {"min": 0, "max": 100},
        "Helium level",
    )
    assert (tags["mode"]["labels"], tags["trace"]["type"]) == (
        {"0": "off", "1": "heat", "2": "cool"},
        "array(f64)",
    )
    assert "0 changes" in site.cli(
        "site", "import", file, *site.peer.import_arguments(), "--writable"
    )
    site.apply(file.read_text())
    level = next(name for name in site.lab.get("hall/dev/*") if name.endswith("level"))
    reading(site.lab, level)
    assert site.lab.set(level, 12.25, wait="verified").state == "verified"
    site.apply(site.text)


@pytest.mark.parametrize("fault", ["kill", "freeze"])
def test_lost_server_is_bad_and_recovers_unaided(peer, tmp_path, fault):
    with running_site(tmp_path, peer.site_toml(), secrets=peer.secrets) as site:
        reading(site.lab, tag("level"))
        getattr(peer, fault)()
        reading(site.lab, tag("level"), "bad:")
        peer.start() if fault == "kill" else peer.thaw()
        reading(site.lab, tag("level"))
        assert site.lab.set(tag("level"), 3, wait="verified").state == "verified"


def test_write_without_a_response_is_verified_by_reading_and_an_action_is_unknown(peer, tmp_path):
    # A SECoP node has 10 s for its reply.
    silence = 12 if peer.driver == "secop" else 1.5
    with running_site(tmp_path, peer.site_toml('poll = "1h"'), secrets=peer.secrets) as site:
        reading(site.lab, tag("level"))
        peer.freeze()
        threading.Timer(silence, peer.thaw).start()
        assert site.lab.set(tag("level"), 3, wait="verified", expires="1m").state == "verified"
        # The OPC UA driver reads the method's arguments before its first call, and a failure of
        # that read would send nothing.
        site.lab.run(tag("pulse"))
        peer.freeze()
        threading.Timer(silence, peer.thaw).start()
        with pytest.raises(labkeeper.OutcomeUnknown):
            site.lab.run(tag("pulse"))
        assert until(
            lambda: (pulses := site.lab.measure(tag("pulses"))).is_good and [pulses.value],
            "the server is back",
        ) in ([1], [2])


def test_garbage_from_the_server_gives_bad_readings_and_harms_nothing(peer, tmp_path):
    rng, listener, served = random.Random(1), socket.create_server(("127.0.0.1", free_port())), []

    def serve():
        with contextlib.suppress(OSError):
            while True:
                served.append(listener.accept()[0])
                served[-1].sendall(rng.randbytes(4096))

    threading.Thread(target=serve, daemon=True).start()
    with (
        listener,
        running_site(
            tmp_path, peer.site_toml(port=listener.getsockname()[1]), secrets=peer.secrets
        ) as site,
    ):
        until(lambda: len(served) >= 3, "the driver has connected again")
        reading(site.lab, tag("level"), "bad:")
        assert "panicked" not in (site.nodes["lab-a"].dir / "log").read_text()


@pytest.mark.parametrize(
    "peer", [pytest.param(kind, marks=pytest.mark.quick) for kind in QUICK], indirect=True
)
def test_new_owner_reads_first_and_repeats_neither_setpoint_nor_action(peer, tmp_path):
    with running_site(tmp_path, peer.site_toml(), nodes=3, secrets=peer.secrets) as site:
        reading(site.lab, tag("level"))
        site.lab.set(tag("level"), 30, wait="verified")
        site.lab.run(tag("pulse"))
        site.owner("hall").kill()
        site.lab.set(tag("count"), 5, wait="verified")
        assert [site.lab.measure(tag(name)).value for name in ("level", "writes", "pulses")] == [
            30,
            1,
            1,
        ]


def test_write_that_was_queued_in_a_frozen_owner_never_arrives(peer, tmp_path):
    with running_site(
        tmp_path, peer.site_toml('poll = "20ms"\ntimeout = "8s"'), nodes=3, secrets=peer.secrets
    ) as site:
        for number in range(ROUNDS):
            owner = site.owner("hall")
            others = ",".join(node.endpoint for node in site.nodes.values() if node is not owner)
            with labkeeper.connect(others, timeout=30) as lab:
                # After this write, the OPC UA driver knows the type, and sends the next one without
                # reading first.
                lab.set(tag("level"), 2, wait="verified")
                # The bus waits for the frozen server's response to a poll, or to a write if the
                # driver does not poll. The next write therefore stays in its queue.
                peer.freeze()
                with contextlib.suppress(labkeeper.LabError):
                    lab.measure(tag("level"), timeout=0.3)
                if peer.driver == "secop":
                    lab.set(tag("denied"), 1, wait="committed")
                queued = lab.set(tag("level"), 1, wait="committed")
                with labkeeper.connect(owner.endpoint) as direct:
                    direct.command(queued.id)
                # No state shows a write in the queue of a bus. It gets there within a millisecond
                # of its commit.
                time.sleep(0.1)
                owner.freeze()
                peer.thaw()
                lab.set(tag("level"), 50 + number, wait="verified")
                writes = lab.measure(tag("writes")).value
                owner.thaw()
                with labkeeper.connect(owner.endpoint, timeout=30) as thawed:
                    until(
                        lambda owner=owner, thawed=thawed: (
                            thawed.get(tag("level")).owner not in ("", owner.name)
                        ),
                        "it knows of the takeover",
                    )
                assert [lab.measure(tag(name)).value for name in ("level", "writes")] == [
                    50 + number,
                    writes,
                ], f"round {number}"


@pytest.mark.parametrize("has_gate", [False, True])
def test_write_that_left_before_the_freeze_arrives_at_most_once_and_never_behind_a_gate(
    peer, tmp_path, has_gate
):
    gate = Process(peer.program, tmp_path / "gate", peer.env)
    with (
        contextlib.closing(DelayingProxy(gate.port if has_gate else peer.port)) as proxy,
        contextlib.ExitStack() as stack,
    ):
        keys = 'poll = "1h"\ntimeout = "30s"' + (
            f'\nfence = {{ gate = "127.0.0.1:{proxy.port}" }}' if has_gate else ""
        )
        text = peer.site_toml(keys, port=None if has_gate else proxy.port)
        site = stack.enter_context(running_site(tmp_path, text, nodes=3, secrets=peer.secrets))
        gate.program, gate.arguments = (
            site.program,
            [
                "gate",
                "--listen",
                gate.endpoint,
                "--device",
                peer.endpoint,
                "--state",
                gate.dir / "state",
            ],
        )
        gate.start()
        stack.callback(gate.kill)
        site.lab.set(tag("count"), 1, wait="verified")
        owner = site.owner("hall")
        lab = stack.enter_context(
            labkeeper.connect(
                ",".join(node.endpoint for node in site.nodes.values() if node is not owner),
                timeout=30,
            )
        )
        proxy.hold()
        lab.set(tag("level"), 1, wait="committed")
        assert proxy.has_held.wait(10)
        # The held bytes may be a keep-alive message, which the write follows within milliseconds.
        time.sleep(0.2)
        owner.freeze()
        lab.set(tag("level"), 2, wait="verified")
        writes = lab.measure(tag("writes")).value
        proxy.release()
        owner.thaw()
        with labkeeper.connect(owner.endpoint, timeout=30) as thawed:
            until(
                lambda: thawed.get(tag("level")).owner not in ("", owner.name),
                "the old owner knows of the takeover",
            )
        assert lab.measure(tag("writes")).value - writes in ([0] if has_gate else [0, 1])
