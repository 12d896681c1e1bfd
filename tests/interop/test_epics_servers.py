"""Tags as PVs of one node, read and written by third-party clients."""

import contextlib
import itertools
import json
import math
import random
import socket
import struct

import peers
import pytest
from clients import Caproto, Libca, PutFailed, Pvxs, is_recent, tool
from harness import until
from served import LONG_LABEL, RawCa, answering, message, pv, site_toml, tag
from support import reading, running_site

import labkeeper

CLIENTS = [Libca, Caproto, Pvxs]
quick = pytest.mark.quick


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory = tmp_path_factory.mktemp("site")
    with peers.BaseIoc(directory / "ioc") as ioc:
        trace = f'[devices.ioc]\nsegment = "hall"\ndriver = "epics"\naddress = "{ioc.endpoint}"\n'
        trace += 'tags.trace = { pv = "T:trace", type = "array(f32)" }\n'
        typed = (
            '[publish.typed]\nepics = ["pva"]\nprefix = "IOC:"\nioc_types = true\n'
            'clients = [{ from = "127.0.0.1", writes = true }]\n'
        )
        with running_site(directory, site_toml() + trace + typed, epics=True) as site:
            reading(site.lab, tag("level"))
            until(lambda: answering(pv("level")), "the node answers")
            yield site


@pytest.fixture(params=CLIENTS)
def client(request, site):
    with contextlib.closing(request.param()) as client:
        yield client


@quick
def test_reading_has_its_unit_limits_precision_and_time(site, client):
    site.lab.set(tag("level"), 12.5, wait="verified")
    level = client.get(pv("level"))
    assert [level[key] for key in ("value", "severity", "unit", "limits", "precision")] == [
        12.5,
        0,
        "V",
        (-1000, 1000),
        2,
    ]
    assert is_recent(level["time"])
    assert [
        client.get(pv(f"level.{field}"))["value"]
        for field in ("VAL", "EGU", "PREC", "NAME", "RTYP")
    ] == [
        12.5,
        "V",
        2,
        pv("level"),
        "labkeeper",
    ]


@quick
def test_put_completes_when_the_reading_shows_the_value(site, client):
    offset = CLIENTS.index(type(client))
    for name, value in [
        ("level", 1.25 + offset),
        ("count", -5 - offset),
        ("mode", 2 * (offset % 2)),
        ("door", offset % 2),
        ("note", f"run {offset}"),
    ]:
        client.put(pv(f"{name}:SP"), value)
        assert [client.get(pv(name + suffix))["value"] for suffix in ("", ":SP", ":RESULT")] == [
            value,
            value,
            "verified",
        ]
        assert site.lab.measure(tag(name)).value == value


def test_labels_are_states_unless_the_protocol_would_cut_them(client):
    assert client.get(pv("mode"))["labels"] == ["idle", "1", "busy"]
    wordy, coded = client.get(pv("wordy"))["labels"], client.get(pv("coded"))["labels"]
    assert (wordy, coded[-1:]) == (
        ([], []) if client.protocol == "ca" else ([LONG_LABEL], ["many"])
    )


def test_number_beyond_a_double_is_invalid_over_ca_and_exact_over_pva(site, client):
    site.lab.set(tag("big"), (1 << 53) + 1, wait="verified")
    big = client.get(pv("big"))
    assert (big["value"], big["severity"]) == (
        (1 << 53, 3) if client.protocol == "ca" else ((1 << 53) + 1, 0)
    )


def test_long_text_is_cut_to_a_string_and_whole_with_a_dollar(site, client):
    text = "t" * 55
    site.lab.set(tag("note"), text, wait="verified")
    short, whole = (client.get(pv(name))["value"] for name in ("note", "note.$"))
    assert (short, whole) == (
        (text[:39], [*text.encode(), 0]) if client.protocol == "ca" else (text, text)
    )


def test_array_tag_is_a_waveform(client):
    assert client.get("LK:hall:ioc:trace")["value"] == [1.5, 2.5, 3.5]


def test_active_alarm_sets_the_severity(site, client):
    for priority, severity in [("high", 2), ("low", 1)]:
        name = f"leak_{type(client).__name__.lower()}_{priority}"
        updates = client.monitor(pv(name))
        for is_wet in (True, False):
            site.lab.set(tag(name), is_wet)
            until(
                lambda updates=updates, wanted=is_wet * severity: (
                    updates and updates[-1]["severity"] == wanted
                ),
                f"{name} changes",
            )
            assert updates[-1].get("message", "wet" * is_wet) == "wet" * is_wet


@quick
def test_reading_has_its_alarm_limits(site):
    with contextlib.closing(Caproto()) as ca, contextlib.closing(Pvxs()) as pva:
        control = ca.pv(pv("warmth")).read(data_type="control").metadata
        alarm = pva.context.get(pv("warmth"), timeout=20).valueAlarm
        for lolo, *limits in [
            [
                control.lower_alarm_limit,
                control.lower_warning_limit,
                control.upper_warning_limit,
                control.upper_alarm_limit,
            ],
            [
                alarm.lowAlarmLimit,
                alarm.lowWarningLimit,
                alarm.highWarningLimit,
                alarm.highAlarmLimit,
            ],
            [ca.get(pv(f"warmth.{field}"))["value"] for field in ("LOLO", "LOW", "HIGH", "HIHI")],
        ]:
            assert (math.isnan(lolo), limits) == (True, [-5, 70, 90])
        assert (alarm.lowAlarmSeverity, alarm.highAlarmSeverity) == (0, 2)


@quick
def test_ioc_types_apply_only_to_their_own_table(site):
    with contextlib.closing(Pvxs()) as client:
        names = [pv("door"), pv("count"), "IOC:hall:rack:count", "IOC:hall:rack:count:SP"]
        assert [value.type()["value"] for value in client.context.get(names, timeout=20)] == [
            "?",
            "l",
            "i",
            "i",
        ]
        for state in (1, 0):
            client.put("IOC:hall:rack:door:SP", state)
            door = client.get("IOC:hall:rack:door")
            assert (door["value"], door["labels"], site.lab.measure(tag("door")).value) == (
                state,
                ["false", "true"],
                state,
            )


@quick
def test_release_of_a_button_runs_nothing_and_keeps_the_result(site):
    with contextlib.closing(Pvxs()) as client:
        client.put(pv("step:SP"), 1)
        with pytest.raises(PutFailed, match="release of a button"):
            client.put(pv("step:SP"), 0)
        assert (client.get(pv("step:RESULT"))["value"], client.get(pv("step:SP"))["severity"]) == (
            "written",
            0,
        )
        assert site.lab.measure(tag("step")).value == 1


def test_bad_quality_is_invalid_and_times_rise(site, client):
    updates = client.monitor(pv("level"))
    until(lambda: updates, "the first update")
    site.fault("rack", "exception:4")
    until(lambda: updates[-1]["severity"] == 3, "the PV is invalid")
    site.fault("rack", None)
    until(lambda: updates[-1]["severity"] == 0, "the PV is valid")
    assert all(earlier["time"] < later["time"] for earlier, later in itertools.pairwise(updates))


@quick
@pytest.mark.parametrize(
    ("name", "value", "cause"),
    [("level", 5000, "rejected: out_of_limits"), ("heater", 1, "rejected: interlock")],
)
def test_refused_put_is_reported_and_marks_the_setpoint(site, client, name, value, cause):
    site.lab.set(tag("door"), False, wait="verified")
    site.lab.set(tag(name), False if name == "heater" else 0, wait="verified")
    with pytest.raises(PutFailed) if client.reports_refusals else contextlib.nullcontext():
        client.put(pv(f"{name}:SP"), value)
    assert client.get(pv(f"{name}:RESULT"))["value"].startswith(cause)
    assert (client.get(pv(f"{name}:SP"))["severity"], site.lab.measure(tag(name)).value) == (3, 0)


def test_setpoint_that_the_device_no_longer_has_is_marked_as_lost(site):
    with contextlib.closing(Libca()) as client:
        site.lab.set(tag("mode"), 0, wait="verified")
        for value, result, severity in [(2, "lost", 1), (0, "verified", 0)]:
            site.write_register("rack", 9, value)
            until(
                lambda result=result: client.get(pv("mode:RESULT"))["value"].startswith(result),
                f"the result is {result}",
            )
            until(
                lambda severity=severity: client.get(pv("mode:SP"))["severity"] == severity,
                f"the severity is {severity}",
            )


def test_write_access_is_withdrawn_while_no_value_would_be_accepted(site):
    with contextlib.closing(Libca()) as client:
        assert [
            client.pv(pv(name)).write_access
            for name in ("level", "level:SP", "level:RESULT", "chosen:SP")
        ] == [
            False,
            True,
            False,
            False,
        ]
        for is_closed in (True, False):
            site.lab.set(tag("door"), is_closed, wait="verified")
            until(
                lambda is_closed=is_closed: client.pv(pv("laser:SP")).write_access == is_closed,
                "the access follows the interlock",
            )
        assert client.pv(pv("heater:SP")).write_access, "its safe value is accepted"
        assert client.get(pv("laser:RESULT"))["value"].startswith("blocked: interlock")


@pytest.mark.parametrize("client", [Caproto, Pvxs], indirect=True)
def test_device_ends_at_the_last_of_a_thousand_puts(site, client):
    for value in range(1, 1001):
        client.put(pv("count:SP"), value, wait=False)
    reading(site.lab, tag("count"), value=1000)
    site.lab.set(tag("count"), 0, wait="verified")


@quick
def test_actions_are_not_merged_and_survive_the_connection(site):
    def pulses():
        return [
            write
            for write in (site.plant.dir / "writes.jsonl").read_text().splitlines()
            if json.loads(write).get("address") == 54
        ]

    with RawCa() as client:
        channel = client.channel(pv("pulse:SP"))
        client.socket.sendall(message(4, 5, 1, channel, 0, struct.pack(">i", 1)) * 10)
    until(lambda: len(pulses()) == 10, "each put has run the action")


@quick
def test_stop_overtakes_a_ramp_on_one_connection(site):
    with RawCa() as client:
        target, stop = client.channel(pv("field:SP")), client.channel(pv("field:STOP"))
        client.socket.sendall(
            message(19, 6, 1, target, 1, struct.pack(">d", 900))
            + message(19, 5, 1, stop, 2, struct.pack(">i", 1))
        )
        assert {
            response[4]: response[3] for response in (client.receive(19), client.receive(19))
        } == {1: 160, 2: 1}
    assert site.lab.measure(tag("field")).value < 100


@quick
def test_stop_fails_while_the_device_moves_by_itself(site):
    with contextlib.closing(Pvxs()) as client:
        site.lab.set(tag("motor"), 5, wait="written")
        with pytest.raises(PutFailed, match="its own stop action"):
            client.put(pv("motor:STOP"), 1)
        site.lab.set(tag("motor"), 0, wait="verified")
        client.put(pv("motor:STOP"), 1)


@quick
def test_every_dbr_type_has_the_layout_that_caproto_expects(site):
    site.lab.set(tag("level"), 65.0, wait="verified")
    with contextlib.closing(Caproto()) as client:
        for number in range(35):
            # caproto gives CTRL_STRING the layout of TIME_STRING, unlike EPICS base. The test with
            # caget covers it.
            if number != 28:
                value = client.pv(pv("level")).read(data_type=number).data[0]
                assert value == (b"65.00" if number % 7 == 0 else 65), number


def test_monitor_honours_its_mask_and_a_pause(site):
    with RawCa() as client:
        channel = client.channel(pv("level"))
        for subscription, mask in [(1, 1), (2, 4)]:
            client.send(1, 6, 1, channel, subscription, bytes(12) + struct.pack(">H", mask))
            client.receive(1)
        client.send(8)
        client.send(23)
        client.receive(23)
        for value in (7, 8):
            site.lab.set(tag("level"), value, wait="verified")
        client.send(15, 6, 1, channel, 9)
        client.send(9)
        client.send(23)
        assert [
            (command, second, payload)
            for command, _, _, _, second, payload in (client.receive() for _ in range(3))
        ] == [
            (15, 9, struct.pack(">d", 8)),
            (1, 1, struct.pack(">d", 8)),
            (23, 0, b""),
        ]


def test_pipelined_monitor_gets_updates_beyond_its_first_window(site):
    with contextlib.closing(Pvxs()) as client:
        updates = client.monitor(pv("count"), "record[pipeline=true,queueSize=2]field()")
        for value in range(1, 8):
            site.lab.set(tag("count"), value)
            until(lambda value=value: updates and updates[-1]["value"] == value, f"update {value}")


def test_new_unit_is_a_property_event_and_a_new_type_disconnects(site):
    with RawCa() as client:
        client.send(1, 34, 1, client.channel(pv("level")), 1, bytes(12) + struct.pack(">H", 8))
        assert client.receive(1)[5][8:10] == b"V\0"
        site.apply(site.text.replace('unit = "V"', 'unit = "mV"'))
        assert client.receive(1)[5][8:11] == b"mV\0"
        client.channel(pv("coded"))
        site.apply(site.text.replace("16 = ", "1 = "))
        client.receive(27)
    site.apply(site.text)
    reading(site.lab, tag("level"))


@quick
def test_unlisted_address_gets_no_answer_and_a_reader_cannot_write(site):
    assert (
        answering(pv("level"), "127.0.0.2", first_wait=20),
        answering(pv("level"), "127.0.0.3"),
    ) == (["127.0.0.11"], [])
    for port in (5064, 5075):
        with socket.create_connection(
            ("127.0.0.11", port), timeout=20, source_address=("127.0.0.3", 0)
        ) as stranger:
            assert stranger.recv(1) == b""
    with RawCa(source="127.0.0.2") as reader:
        reader.send(20, payload=b"root\0")
        reader.send(19, 6, 1, reader.channel(pv("level:SP")), 1, struct.pack(">d", -77))
        assert reader.receive(19)[3] == 160
    assert site.lab.measure(tag("level")).value != -77


@quick
def test_garbage_ends_only_its_own_connection(site):
    rng = random.Random(35)
    with RawCa() as bystander:
        channel = bystander.channel(pv("level"))
        for port in [5064, 5075] * 20:
            with (
                socket.create_connection(("127.0.0.11", port), timeout=20) as sender,
                contextlib.suppress(ConnectionError),
            ):
                sender.sendall(rng.randbytes(200_000))
                while sender.recv(1 << 16):
                    pass
            with socket.socket(type=socket.SOCK_DGRAM) as sender:
                sender.sendto(rng.randbytes(1000), ("127.0.0.11", port + port % 2))
        bystander.send(15, 6, 1, channel, 1)
        assert bystander.receive(15)[3] == 1
    assert answering(pv("level"), first_wait=20) == ["127.0.0.11"]


def test_client_that_does_not_read_delays_no_other(site):
    with RawCa() as stalled, contextlib.closing(Caproto()) as client:
        requests = message(15, 31, 1, stalled.channel(pv("mode")), 1) * 1000
        stalled.socket.settimeout(2)
        with pytest.raises(TimeoutError):
            for _ in range(100_000):
                stalled.socket.sendall(requests)
        client.put(pv("level:SP"), 3.0)
        assert client.get(pv("level"))["value"] == 3


def test_setpoint_that_failed_before_the_server_started_is_invalid(site):
    site.apply(
        site.text.replace('epics = ["ca", "pva"]', 'epics = ["pva"]').replace(
            'timeout = "1h"', 'timeout = "100ms"'
        )
    )
    until(lambda: not answering(pv("motor")), "the server has stopped")
    with pytest.raises(labkeeper.LabError):
        site.lab.set(tag("motor"), 5, wait="verified")
    site.apply(site.text)
    until(lambda: answering(pv("motor")), "a new server answers")
    with contextlib.closing(Caproto()) as client:
        assert (
            client.get(pv("motor:SP"))["severity"],
            client.get(pv("motor:SP.SEVR"))["value"],
        ) == (3, 3)
    site.lab.set(tag("motor"), 0, wait="verified")


def test_audit_names_the_address_and_the_claimed_user(site):
    with RawCa() as client:
        client.send(20, payload=b"bea\0")
        client.send(19, 6, 1, client.channel(pv("level:SP")), 1, struct.pack(">d", 4))
        assert client.receive(19)[3] == 1
    audit = site.cli("audit", "--json")
    assert "epics:127.0.0.1" in audit
    assert 'Channel Access put from 127.0.0.1 by \\"bea\\" (claimed)' in audit


def test_tools_of_epics_base(site):
    site.lab.set(tag("door"), False, wait="verified")
    assert tool("caput", "-c", pv("mode:SP"), "busy")[1].split()[-1] == "busy"
    assert tool("caput", "-c", pv("level:SP"), "65")[0] == 0
    for number in range(35):
        assert "65" in tool("caget", "-d", number, pv("level"))[1] or number in (24, 31), number
    assert "longer than forty bytes" in tool("caget", "-S", pv("count.DESC$"))[1]
    assert tool("caput", "-S", "-c", pv("note:SP.$"), "n" * 50)[0] == 0
    assert site.lab.measure(tag("note")).value == "n" * 50
    status, output = tool("caput", "-c", pv("heater:SP"), 1)
    assert (status, "failed" in output) == (1, True), output
    assert "door" in tool("caget", "-S", pv("heater:RESULT.$"))[1]
    assert "3 1.5 2.5 3.5" in tool("caget", "LK:hall:ioc:trace")[1]


def test_pva_tools_of_epics_base(site):
    for name, value in [
        ("level", "6.5"),
        ("mode", "busy"),
        ("door", "false"),
        ("note", "abc"),
        ("big", str((1 << 53) + 1)),
    ]:
        status, output = tool(
            "pvput", "-r", "record[block=true]field(value)", pv(f"{name}:SP"), value
        )
        assert (status, value in tool("pvget", pv(name))[1]) == (0, True), output
    assert "interlock" in tool("pvput", pv("heater:SP"), "true")[1]
    assert "NTEnum" in tool("pvinfo", pv("mode"))[1]
    assert "[1.5,2.5,3.5]" in tool("pvget", "LK:hall:ioc:trace")[1]
    assert "string units V" in tool("pvget", "-v", pv("level"))[1]
    site.lab.set(tag("leak_high"), True)
    until(lambda: "MAJOR DEVICE wet" in tool("pvget", pv("leak_high"))[1], "pvget shows the alarm")
    site.lab.set(tag("leak_high"), False)
    site.fault("rack", "exception:4")
    until(
        lambda: "INVALID DEVICE bad:device_error" in tool("pvget", pv("level"))[1],
        "pvget shows the quality",
    )
    site.fault("rack", None)
    reading(site.lab, tag("level"))
