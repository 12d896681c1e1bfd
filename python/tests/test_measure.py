"""Fresh readings, and reads after a setpoint. The devices are polled so rarely that only a
requested read can show a new value.
"""

import asyncio
import json
import subprocess
import uuid
from datetime import UTC, datetime

import pytest
from conftest import LONG_LEASE
from harness import PROGRAM, Site, http, on_free_ports, until
from rarely_polled_site import DEVICE, LEVEL, MONITOR, OUTPUT, SITE, connect, good_value
from scripted_nodes import FROZEN, TAG, FakeSite, command_status

import labkeeper
import labkeeper.aio
from labkeeper._plans import _measure
from labkeeper._plans._set_and_measure import set_and_measure
from labkeeper._programs._journal import ProgramLab
from labkeeper._rpc._core import OpenStream
from labkeeper._rpc._web import Refusal
from labkeeper._rpc._wire import pb

RESPONSE = [
    pb.MeasureTagsResponse(
        tags=[{"tag": TAG, "sample": {"value": {"number": 7}, "quality": "QUALITY_GOOD"}}]
    )
]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    text = on_free_ports(f'{SITE}[devices.flaky]\ntimeout = "1s"{DEVICE}')
    with Site(tmp_path_factory.mktemp("site"), text, nodes=1, node_toml=LONG_LEASE) as site:
        yield site


@pytest.fixture
def lab(site):
    with connect(site.endpoints) as lab:
        yield lab


def test_measure_reads_the_device_and_publishes_the_sample(lab):
    lab.set(LEVEL, 11, wait="verified")
    assert lab.get(MONITOR).value != 11
    began = datetime.now(UTC)
    reading = lab.measure(MONITOR)
    assert (good_value(reading), reading.time > began, reading.owner) == (11, True, "lab-a")
    assert lab.get(MONITOR).time == reading.time
    assert {tag: reading.value for tag, reading in lab.measure("hall/psu/*").items()} == {
        "hall/psu/blind": None,
        LEVEL: 11,
        MONITOR: 11,
        OUTPUT: 11,
    }


def test_asyncio_cli_and_http_measure(site, lab):
    async def measure_concurrently():
        async with labkeeper.aio.Lab(site.endpoints, timeout=60) as client:
            return await asyncio.gather(*(client.measure([MONITOR, LEVEL]) for _ in range(8)))

    lab.set(LEVEL, 21, wait="verified")
    assert [good_value(readings[MONITOR]) for readings in asyncio.run(measure_concurrently())] == [
        21
    ] * 8
    lab.set(LEVEL, 22, wait="verified")
    assert site.json("get", "--fresh", MONITOR)["value"] == 22
    lab.set(LEVEL, 23, wait="verified")
    _, body = http(
        site.nodes["lab-a"].http_port,
        "POST",
        "/api/v1/tags/measure",
        json.dumps({"selectors": [MONITOR]}),
    )
    assert json.loads(body)["tags"][0]["sample"]["value"] == {"unsigned": "23"}


def test_get_after_a_verified_setpoint_shows_the_tag_and_its_readback(lab):
    for value in (31, 32, 33):
        lab.set(LEVEL, value, wait="verified")
        assert [good_value(lab.get(tag)) for tag in (LEVEL, OUTPUT)] == [value, value]


def test_failed_device_gives_a_bad_reading_without_a_value(site, lab):
    assert lab.measure("hall/flaky/monitor").is_good
    site.fault("flaky", "exception:4")
    refused = lab.measure("hall/flaky/monitor")
    assert (refused.quality, refused.value) == ("bad:device_error", None)
    site.fault("flaky", "no_answer")
    silent, other = lab.measure(["hall/flaky/monitor", MONITOR]).values()
    assert (silent.quality, silent.value, other.quality) == ("bad:timeout", None, "good")
    assert refused.why and silent.why


def test_bad_measure_requests_are_refused(site, lab):
    with pytest.raises(labkeeper.Rejected, match="hall/psu/nothing is not a tag"):
        lab.measure([MONITOR, "hall/psu/nothing"])
    for request, message in [
        ({}, "at least one tag"),
        ({"selectors": [MONITOR], "waitMsMax": 60_001}, "more than 60000"),
    ]:
        response, body = http(
            site.nodes["lab-a"].http_port, "POST", "/api/v1/tags/measure", json.dumps(request)
        )
        assert (response.status, message in body.decode()) == (400, True), body
    result = subprocess.run(
        [PROGRAM, "get", "--fresh", "hall/none/*"], env=site.env, capture_output=True, text=True
    )
    assert (result.returncode, "no tag matches" in result.stderr) == (1, True), result.stderr


def test_set_and_measure_reads_the_device_after_all_setpoints(site, lab):
    assert good_value(lab.set_and_measure({LEVEL: 41, "hall/psu/blind": 1}, MONITOR)) == 41
    setpoints = [
        {"id": str(uuid.uuid4()), "tag": tag, "value": {"unsigned": 42}}
        for tag in (LEVEL, "hall/psu/blind")
    ]
    request = json.dumps(
        {"setpoints": setpoints, "waitMsMax": 60_000, "measure": {"selectors": [MONITOR]}}
    )
    first, retry = (
        json.loads(
            http(site.nodes["lab-a"].http_port, "POST", "/api/v1/tags/set-and-measure", request)[1]
        )
        for _ in range(2)
    )
    assert first["measured"]["tags"][0]["sample"]["value"] == {"unsigned": "42"}
    assert first["commands"] == retry["commands"]


def test_set_and_measure_says_what_a_failed_call_has_written(lab):
    with pytest.raises(
        labkeeper.PartlyWritten, match=f"{LEVEL} was (committed|written|verified)"
    ) as refused:
        lab.set_and_measure({LEVEL: 43, "hall/psu/blind": -1}, MONITOR)
    assert refused.value.command.tag == "hall/psu/blind"
    with pytest.raises(labkeeper.Rejected):
        lab.set_and_measure({"hall/psu/blind": -1}, MONITOR)
    with pytest.raises(labkeeper.Rejected, match="hall/psu/nothing is not a tag"):
        lab.set_and_measure({LEVEL: 44}, "hall/psu/nothing")
    assert lab.read(LEVEL).setpoint.value == 43
    with pytest.raises(labkeeper.Rejected, match="expected 1 to 100"):
        lab.set_and_measure({}, MONITOR)


def test_set_and_measure_shows_each_write_to_a_programs_run(site, lab):
    calls = []
    with ProgramLab(site.endpoints, timeout=60) as program_lab:
        program_lab.on_request = calls.append
        assert good_value(program_lab.set_and_measure({LEVEL: 45}, MONITOR)) == 45
        with pytest.raises(labkeeper.PartlyWritten):
            program_lab.set_and_measure({LEVEL: 46, "hall/psu/blind": -1}, MONITOR)
    assert "CommandService/SetSetpoint" in [call.method for call in calls]


def point_response(state, **fields):
    return [pb.SetAndMeasureResponse(commands=[command_status(state).command], **fields)]


def test_set_and_measure_sends_identical_bytes_past_old_and_failing_nodes():
    fake = FakeSite(
        Refusal(12, "gRPC status 12"),
        Refusal(14, "no leader"),
        point_response("VERIFIED", measured=RESPONSE[0]),
        [],
    )
    assert fake.run(set_and_measure(fake.session, {TAG: 20}, TAG)).value == 7
    requests = [step.request for step in fake.sent if isinstance(step, OpenStream)]
    assert requests == [requests[0]] * 3


def test_set_and_measure_follows_a_slow_setpoint_before_it_measures():
    fake = FakeSite(point_response("DISPATCHED"), [], command_status("VERIFIED"), RESPONSE, [])
    assert fake.run(set_and_measure(fake.session, {TAG: 20}, TAG)).value == 7


def test_set_and_measure_does_not_hide_its_writes_behind_a_failure():
    fake = FakeSite(
        point_response("VERIFIED", measure_error={"code": "LAB4009", "message": "no owner"}), []
    )
    with pytest.raises(labkeeper.PartlyWritten, match="no owner; all setpoints have taken effect"):
        fake.run(set_and_measure(fake.session, {TAG: 20}, TAG))
    fake = FakeSite(FROZEN)
    with pytest.raises(labkeeper.InDoubt):
        fake.run(set_and_measure(fake.session, {TAG: 20}, TAG))


def test_long_read_is_requested_once():
    fake = FakeSite(FROZEN, FROZEN, FROZEN, RESPONSE, [])
    assert fake.run(_measure.measure(fake.session, TAG)).value == 7
    assert [step.endpoint for step in fake.sent if isinstance(step, OpenStream)] == ["a"]


def test_measure_leaves_a_node_without_a_quorum():
    def lose_quorum(_):
        fake.statuses["a"] = {"leader": ""}
        return FROZEN

    fake = FakeSite(lose_quorum, RESPONSE, [])
    assert fake.run(_measure.measure(fake.session, TAG)).value == 7
    assert [step.endpoint for step in fake.sent if isinstance(step, OpenStream)] == ["a", "b"]


@pytest.mark.parametrize(
    ("refusal", "error", "message"),
    [
        (Refusal(12, "gRPC status 12"), labkeeper.Rejected, "too old to measure"),
        (
            Refusal(14, "not measured in time: no node owns cryo", "LAB4009"),
            labkeeper.Unreachable,
            "^[^(]*no node owns cryo",
        ),
    ],
)
def test_measure_names_the_cause_of_a_failure(refusal, error, message):
    fake = FakeSite(refusal)
    with pytest.raises(error, match=message):
        fake.run(_measure.measure(fake.session, TAG))


def test_sweep_has_no_stale_point_while_nodes_fail(tmp_path):
    with Site(tmp_path, on_free_ports(SITE)) as site, connect(site.endpoints) as lab:
        values = iter(range(1, 1_000))

        def set_next():
            return lab.set(LEVEL, next(values), wait="verified").value

        def get_at(node):
            _, body = http(
                node.http_port, "GET", f"/api/v1/tags?selector={LEVEL}&selector={OUTPUT}"
            )
            return [
                (tag["sample"]["quality"], int(tag["sample"]["value"]["unsigned"]))
                for tag in json.loads(body)["tags"]
            ]

        def sweep(nodes):
            for _ in range(5):
                value = set_next()
                for node in nodes:
                    assert get_at(node) == [("QUALITY_GOOD", value)] * 2, node.name
                assert good_value(lab.measure(MONITOR)) == value
            return value

        def others(*excluded):
            return [node for node in site.nodes.values() if node not in excluded]

        def wait_until_good(node):
            until(
                lambda: site.json("get", MONITOR, "--endpoint", node.endpoint)["quality"] == "good",
                f"{node.name} has samples",
            )

        for node in others():
            wait_until_good(node)
        sweep(others(site.owner("hall")))

        # Each measurement begins while its owner is down, and must wait for the successor.
        frozen, value = site.owner("hall"), set_next()
        frozen.freeze()
        reading = lab.measure(MONITOR)
        assert (good_value(reading), reading.owner != frozen.name) == (value, True)
        value = sweep(others(frozen))
        frozen.thaw()
        assert all(quality != "QUALITY_GOOD" or shown == value for quality, shown in get_at(frozen))
        wait_until_good(frozen)

        killed, value = site.owner("hall"), set_next()
        killed.kill()
        assert good_value(lab.measure(MONITOR)) == value
        sweep(others(killed))

        # Without a quorum or an owner, a read still returns, and a measurement fails with the
        # cause.
        owner = site.owner("hall")
        (survivor,) = others(killed, owner)
        owner.kill()
        assert all(quality != "QUALITY_GOOD" for quality, _ in get_at(survivor))
        response, body = http(
            survivor.http_port,
            "POST",
            "/api/v1/tags/measure",
            json.dumps({"selectors": [LEVEL], "waitMsMax": 300}),
        )
        assert (response.status, f"{owner.name}, the owner of hall" in body.decode()) == (
            503,
            True,
        ), body
