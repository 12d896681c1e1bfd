"""The EPICS servers of a site with several nodes, with faults, and with authentication."""

import contextlib
import itertools
import socket
import struct
import threading
import time

import pytest
from clients import Caproto, Libca, PutFailed, Pvxs
from harness import until
from served import RawCa, answering, pv, site_toml, tag
from support import LONG_LEASE, reading, running_site, set_secret

import labkeeper

long_lease = pytest.mark.parametrize("site", [LONG_LEASE], ids=["long_lease"], indirect=True)


@pytest.fixture
def site(request, tmp_path):
    with running_site(
        tmp_path, site_toml(), nodes=3, epics=True, more_toml=getattr(request, "param", "")
    ) as site:
        reading(site.lab, tag("level"))
        until(lambda: answering(pv("level")) == [site.owner("hall").epics], "the owner answers")
        yield site


@pytest.mark.quick
@long_lease
def test_one_node_answers_during_a_handover_and_a_draining_node_disconnects(site):
    answers, is_done = [], threading.Event()
    searcher = threading.Thread(
        target=lambda: answers.extend(
            iter(lambda: None if is_done.is_set() else answering(pv("level"), wait=0.03), None)
        )
    )
    searcher.daemon = True
    searcher.start()
    old = site.owner("hall")
    other = next(node for node in site.nodes.values() if node is not old)
    with RawCa(old.epics) as drained, RawCa(other.epics) as staying:
        drained.channel(pv("level"))
        channel = staying.channel(pv("level:SP"))
        site.cli("cluster", "drain", old.name)
        drained.receive(27)
        until(lambda: answers and answers[-1] not in ([], [old.epics]), "another node answers")
        is_done.set()
        searcher.join()
        staying.send(19, 6, 1, channel, 1, struct.pack(">d", 4))
        assert staying.receive(19)[3] == 1
    assert max(map(len, answers)) == 1


@pytest.mark.parametrize("kind", [Libca, Pvxs])
def test_clients_of_a_killed_node_come_back_and_times_rise(site, kind, capfd):
    with contextlib.closing(kind()) as client:
        updates = client.monitor(pv("level"))
        until(lambda: updates, "the first update")
        site.owner("hall").kill()
        site.lab.set(tag("level"), 9, wait="verified")
        until(lambda: updates[-1]["value"] == 9, "the monitor is back")
        client.put(pv("level:SP"), 10)
        assert site.lab.measure(tag("level")).value == 10
    assert all(earlier["time"] < later["time"] for earlier, later in itertools.pairwise(updates))
    assert not any(
        warning in capfd.readouterr().err for warning in ("Identical process variable", "Duplicate")
    )


def put_step(node, value: float) -> bool:
    """Puts a value to a numeric action, and returns whether that has succeeded."""
    with RawCa(node.epics) as client:
        client.send(19, 6, 1, client.channel(pv("step:SP")), 1, struct.pack(">d", value))
        return client.receive(19)[3] == 1


@long_lease
def test_release_of_a_button_runs_nothing_after_a_failover(site) -> None:
    assert put_step(site.owner("hall"), 0) and put_step(site.owner("hall"), 1)
    site.owner("hall").kill()
    site.lab.set(tag("level"), 9, wait="verified", expires="1m")
    successor = site.owner("hall")
    until(lambda: answering(pv("step:SP")) == [successor.epics], "the new owner answers")
    assert (put_step(successor, 0), site.lab.measure(tag("step")).value) == (False, 1)
    assert (put_step(successor, 0), site.lab.measure(tag("step")).value) == (True, 0)


@long_lease
def test_release_runs_nothing_at_a_node_that_has_missed_the_press(site) -> None:
    first, second, _ = site.nodes.values()
    assert put_step(first, 7) and put_step(second, 1)
    assert (put_step(first, 0), site.lab.measure(tag("step")).value) == (False, 1)
    assert (put_step(first, 0), site.lab.measure(tag("step")).value) == (True, 0)


@long_lease
@pytest.mark.parametrize("is_owner", [True, False])
def test_release_runs_nothing_if_its_press_was_lost(site, is_owner: bool) -> None:
    owner = site.owner("hall")
    lost = (
        owner
        if is_owner
        else next(node for node in site.nodes.values() if node not in (owner, site.leader()))
    )
    assert put_step(owner, 7)
    with RawCa(lost.epics) as client:
        channel = client.channel(pv("step:SP"))
        lost.freeze()
        client.send(4, 6, 1, channel, 1, struct.pack(">d", 1))
        lost.kill()
    if is_owner:
        site.lab.set(tag("level"), 9, wait="verified", expires="1m")
        owner = site.owner("hall")
        until(lambda: answering(pv("step:SP")) == [owner.epics], "the new owner answers")
    assert (put_step(owner, 0), site.lab.measure(tag("step")).value) == (False, 7)
    if is_owner:
        assert (put_step(owner, 0), site.lab.measure(tag("step")).value) == (True, 0)


def test_release_runs_nothing_after_the_only_node_has_restarted(tmp_path) -> None:
    with running_site(tmp_path, site_toml(), epics=True) as site:
        node = site.owner("hall")
        until(lambda: answering(pv("step:SP")), "the node answers")
        assert put_step(node, 0) and put_step(node, 7)
        node.kill()
        node.start()
        until(lambda: answering(pv("step:SP")), "the node answers again")
        reading(site.lab, tag("step"))
        assert (put_step(node, 0), site.lab.measure(tag("step")).value) == (False, 7)


def test_pv_that_was_never_read_is_invalid_and_has_a_time(tmp_path):
    text = site_toml().replace(
        "ramp = 1.0", 'ramp = 1.0 }\nunread = { register = "holding:60", type = "u16", poll = false'
    )
    with running_site(tmp_path, text, epics=True) as site:
        for kind in (Libca, Pvxs):
            with contextlib.closing(kind()) as client:
                unread = client.get(pv("unread"))
                assert (unread["severity"], abs(unread["time"] - time.time()) < 60) == (3, True)
        site.apply(text.partition("[publish.all]")[0])
        until(lambda: socket.socket().connect_ex(("127.0.0.11", 5064)), "the port is closed")


def test_put_that_was_sent_to_a_frozen_node_never_becomes_a_command(site):
    frozen = site.owner("hall")
    with RawCa(frozen.epics) as client:
        channel = client.channel(pv("level:SP"))
        frozen.freeze()
        client.send(19, 6, 1, channel, 1, struct.pack(">d", 666))
        site.lab.set(tag("level"), 5, wait="verified")
        frozen.thaw()
        with pytest.raises(ConnectionResetError):
            client.receive(19)
    with labkeeper.connect(frozen.endpoint, timeout=30) as thawed:
        thawed.set(tag("count"), 1, wait="verified")
    assert "666 V" not in site.cli("audit") and "-> 5 V" in site.cli("audit")
    assert site.lab.measure(tag("level")).value == 5


def test_node_that_has_lost_the_owner_disconnects_and_a_lone_owner_still_answers(site):
    owner = site.owner("hall")
    first, second = (node for node in site.nodes.values() if node is not owner)
    with RawCa(first.epics) as client:
        client.channel(pv("level"))
        owner.freeze()
        second.freeze()
        client.receive(27)
    assert answering(pv("level")) == []
    first.kill()
    second.kill()
    owner.thaw()
    until(lambda: answering(pv("level")) == [owner.epics], "the node that still polls answers")


def test_site_that_publishes_without_a_listening_node_has_an_alarm(tmp_path):
    with running_site(tmp_path, site_toml()) as site:
        until(
            lambda: "no node listens for EPICS clients" in site.cli("alarms", "--json"),
            "the alarm is raised",
        )


@pytest.mark.parametrize("kind", [Caproto, pytest.param(Pvxs, marks=pytest.mark.quick)])
def test_put_needs_the_token_of_its_network(tmp_path, kind):
    def secrets(site):
        set_secret(site, "hutch", site.cli("token", "create", "hutch", "operator", "--site"))

    publish = '[publish.all]\nepics = ["ca", "pva"]\n'
    publish += (
        'clients = [{ from = "127.0.0.1", writes = { secret = "hutch" } }, { from = "127.0.0.2", '
        "writes = true }]"
    )
    with (
        running_site(tmp_path, site_toml(publish), secrets=secrets, epics=True) as site,
        contextlib.closing(kind()) as client,
    ):
        reading(site.lab, tag("level"))
        client.put(pv("level:SP"), 1.0)
        assert "token:hutch" in site.cli("audit")
        assert "as strong as the network" in site.cli("access", "status")
        with RawCa(source="127.0.0.2") as anonymous:
            anonymous.send(19, 6, 1, anonymous.channel(pv("level:SP")), 1, struct.pack(">d", 2))
            assert anonymous.receive(19)[3] == 160
        site.cli("token", "revoke", "hutch")
        with pytest.raises(PutFailed):
            client.put(pv("level:SP"), 3.0)
        assert site.lab.measure(tag("level")).value == 1
