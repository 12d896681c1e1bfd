"""Measurements after the same client's setpoints, their marked rows, and the length of waits."""

import asyncio
import contextlib
import math
import socketserver
import threading
import time
import warnings

import pytest
import rarely_polled_site
from conftest import LONG_LEASE
from harness import Site, on_free_ports, until
from ophyd_async.core import SignalW
from program_trials import resumed
from sample_programs import RESISTANCE, TARGET, program
from scripted_nodes import COMMAND_NOT_FOUND, FROZEN, NOW, TAG, FakeSite, command_status

import labkeeper
import labkeeper.aio
from labkeeper._plans import _commands, _measure
from labkeeper._plans._set_and_measure import set_and_measure
from labkeeper._rpc._core import ReadStream
from labkeeper._rpc._session import Sender
from labkeeper._rpc._wire import pb
from labkeeper.driver._authoring._program_bench import _Trial
from labkeeper.driver._authoring._simulation import SimulatedSite
from labkeeper.driver.bench import run_program
from labkeeper.ophyd import TagBackend

pytestmark = pytest.mark.filterwarnings("error::labkeeper.SetpointWarning")

PLAIN = {"access": "ACCESS_READ_WRITE"}
MOVE = {**PLAIN, "done": {"tag": "at_rest"}}


class Timeline(FakeSite):
    """A site whose one command enters each state at the given time."""

    def __init__(self, tag=PLAIN, timeout_ms=1_000, **times):
        super().__init__(self._respond)
        self.times, self.measured_at = times, []
        self.fields = {"revision": 1}
        self.device = {"timeout_ms": timeout_ms, "tags": {"target": tag}}

    def status(self):
        state = ["committed", *(name for name, at in self.times.items() if at <= self.time)][-1]
        response = command_status(state.upper())
        response.command.MergeFrom(pb.Command(**self.fields))
        return response

    def _respond(self, step):
        if isinstance(step, ReadStream):
            return self._stream(self.sent[-2])

        method = step.method
        if method.endswith("GetSite"):
            return pb.GetSiteResponse(site={"devices": {"chiller": self.device}})
        if method.endswith("GetTags"):
            access = self.device["tags"]["target"]["access"]
            return pb.GetTagsResponse(tags=[{"tag": TAG, "access": access}])
        return self.status()

    def _stream(self, previous):
        if isinstance(previous, ReadStream):
            return []
        if previous.method.endswith("SetAndMeasure"):
            return [pb.SetAndMeasureResponse(commands=[self.status().command])]
        self.measured_at.append(self.time)
        return [pb.MeasureTagsResponse(tags=[{"tag": TAG}])]

    def measure(self, **options):
        return self.run(_measure.measure(self.session, TAG, **options))

    def requests(self, name):
        return [step for step in self.sent if getattr(step, "method", "").endswith(name)]


@pytest.mark.parametrize(
    ("tag", "times", "earliest", "latest", "unsettled"),
    [
        (PLAIN, {"dispatched": 3, "written": 4, "verified": 5}, 5, 6, ()),
        ({"access": "ACCESS_WRITE"}, {"written": 4}, 4, 5, ()),
        (MOVE, {"written": 4, "verified": 900}, 4, 5, (TAG,)),
        ({**PLAIN, "verify": {"timeout_ms": 600_000}}, {"written": 4}, 4, 5, (TAG,)),
    ],
    ids=["readback", "write-only", "done", "slow readback"],
)
def test_measurement_waits_for_the_write(tag, times, earliest, latest, unsettled):
    site = Timeline(tag, **times)
    assert site.set().state == "committed"
    assert site.measure().unsettled == unsettled
    assert earliest <= site.measured_at[0] < latest


def test_mark_ends_with_the_move_and_a_settled_client_asks_nothing():
    site = Timeline(MOVE, written=0.5, verified=900)
    site.set()
    assert [site.measure().unsettled for _ in range(2)] == [(TAG,)] * 2

    site.time = 900
    assert site.measure().unsettled == ()
    site.sent.clear()
    site.set(wait="verified")
    site.measure()
    assert not site.requests("GetCommand")


def test_failed_setpoint_warns_once_unless_its_caller_has_seen_it():
    site = Timeline(failed=2)
    site.set()
    with pytest.warns(labkeeper.SetpointWarning, match=f"{TAG} = 20.0 has ended as failed"):
        assert site.measure().unsettled == (TAG,)
    assert site.measure().unsettled == ()

    site = Timeline(failed=2)
    assert site.set(wait="written", check=False).state == "failed"
    assert site.measure().unsettled == ()


def test_failed_setpoint_marks_rows_until_its_tag_is_set_again():
    site = Timeline(failed=2)
    setpoints = site.session.setpoints
    site.set()
    with pytest.warns(labkeeper.SetpointWarning):
        site.measure()

    for _ in range(2):
        site.measure()
        assert setpoints.take_unsettled() == (TAG,)

    site.times = {"verified": 0}
    site.set()
    site.measure()
    assert setpoints.take_unsettled() == ()


def test_rejected_setpoint_does_not_hide_the_one_before_it():
    site = Timeline(verified=5)
    site.set()
    rejection = command_status("REJECTED", "LAB3005")
    rejection.command.id = "y"
    site.script = [rejection, site._respond]
    assert not site.set(check=False)
    site.measure()
    assert site.measured_at[0] >= 5


@pytest.mark.parametrize("has_arrived", [True, False])
def test_setpoint_in_doubt_is_awaited_if_the_site_has_it(has_arrived):
    site = Timeline(verified=15)
    site.script = [FROZEN]
    assert site.set(check=False).state == "in_doubt"
    site.script = [site._respond] if has_arrived else [COMMAND_NOT_FOUND, site._respond]
    site.measure()
    assert (site.measured_at[0] >= 15) == has_arrived


def test_nothing_is_measured_if_the_setpoint_is_not_written_in_time():
    site = Timeline(verified=100)
    site.fields["deadline_unix_ms"] = (NOW + 120) * 1_000
    site.set(expires=120)
    with pytest.raises(labkeeper.StillGoing, match="nothing was measured") as raised:
        site.measure(timeout=3)
    assert (raised.value.command.tag, site.measured_at) == (TAG, [])

    site.measure()
    assert site.measured_at[0] >= 100


def test_actor_does_not_wait_for_its_own_tag():
    site = Timeline()
    site.session.setpoints.own_device = "cryo/chiller"
    site.set()
    site.measure()
    assert not site.requests("GetCommand")


def _set(site):
    return site.set(wait="verified")


def _wait(site):
    return site.run(_commands.wait_on(site.session, site.set(), "verified", None, check=True))


def _set_and_measure(site):
    return site.run(set_and_measure(site.session, {TAG: 20.0}, TAG))


@pytest.mark.parametrize("call", [_set, _wait, _set_and_measure])
@pytest.mark.parametrize(
    ("tag", "timeout_ms", "state", "takes", "limit"),
    [
        (MOVE, 1_000, "written", 2_700, 3_600),
        ({**PLAIN, "verify": {"timeout_ms": 300_000}}, 1_000, "written", 290, 300),
        (PLAIN, 60_000, "dispatched", 55, 3 * 62),
    ],
    ids=["long setter", "slow readback", "blocking setter"],
)
def test_wait_lasts_as_long_as_the_setpoint_may_take(call, tag, timeout_ms, state, takes, limit):
    site = Timeline(tag, timeout_ms, **{state: 0, "verified": takes})
    call(site)
    assert takes <= site.time < takes + 1
    assert len(site.requests("GetSite")) == 1

    stalled = Timeline(tag, timeout_ms, **{state: 0, "verified": math.inf})
    with pytest.raises(labkeeper.StillGoing):
        call(stalled)
    assert limit < stalled.time < limit + 10


def test_given_timeout_is_not_extended():
    site = Timeline(MOVE, written=0)
    assert isinstance(site.set(wait="verified", timeout=5, check=False).error, labkeeper.StillGoing)
    assert site.time < 6


def test_later_wait_for_an_action_lasts_as_long_as_the_action_may_take():
    site = Timeline({"action": {"timeout_ms": 600_000}}, dispatched=0, written=500)
    site.fields["kind"] = "COMMAND_KIND_ACTION"
    assert site.run(_commands.command(site.session, "x", wait="verified")).state == "written"
    assert site.time < 501


def test_node_is_not_asked_to_wait_for_the_verification_of_a_write_only_tag():
    site = Timeline({"access": "ACCESS_WRITE"}, written=0.5)
    assert [_set(site).state for _ in range(2)] == ["written"] * 2

    waits = [pb.GetCommandRequest.FromString(step.request) for step in site.requests("GetCommand")]
    waits.append(pb.SetSetpointRequest.FromString(site.requests("SetSetpoint")[-1].request))
    assert {request.wait for request in waits} == {_commands._level("written")}


def delay_commands(monkeypatch, state, seconds):
    """Keeps each command of the program bench in this state for some time."""

    def delay(method):
        def respond(site, request):
            response = method(site, request)
            command = response.command
            age = (site.now_ns() - command.steps[0].time_unix_ns) / 1e9
            if command.tag == TARGET and age < seconds:
                command.state = f"COMMAND_STATE_{state}"
                if getattr(request, "wait_ms_max", 0) and request.wait > 1:
                    trial.advance(request.wait_ms_max / 1e3)
            return response

        return respond

    def start(new_trial):
        nonlocal trial
        trial = new_trial
        return run_trial(trial)

    trial, run_trial = None, _Trial.run
    monkeypatch.setattr(_Trial, "run", start)
    monkeypatch.setattr(SimulatedSite, "SetSetpoint", delay(SimulatedSite.SetSetpoint))
    monkeypatch.setattr(SimulatedSite, "GetCommand", delay(SimulatedSite.GetCommand))
    site = pb.GetSiteResponse(site={"devices": {"oven": {"tags": {"target": MOVE}}}})
    monkeypatch.setattr(SimulatedSite, "GetSite", lambda *_: site)


def test_programs_measurement_waits_also_after_a_takeover(monkeypatch):
    def run(self, lab):
        self.once("heat", lab.set, TARGET, 5)
        self.record(measured_at=lab.measure(RESISTANCE))

    delay_commands(monkeypatch, "DISPATCHED", 8)
    options = {"tags": {RESISTANCE: lambda simulation: simulation.time}, "downtime": 1}
    for kills in ((), ("after step*heat",)):
        [row] = resumed(program(run), *kills, **options).rows
        assert 8 <= row["measured_at"] < 10, kills


def test_stop_ends_a_programs_wait_for_a_long_setter_outside_once(monkeypatch):
    def run(self, lab):
        self.step("heat", lambda: lab.set(TARGET, 5, wait="verified").state)

    delay_commands(monkeypatch, "WRITTEN", 600)
    assert run_program(program(run)).state == "done"
    stopped = run_program(program(run), stop_after=100)
    assert (stopped.state, round(stopped.duration)) == ("stopped", 100)


SITE = """
[site]
name = "Sweep"
[segments.hall]
[devices.source]
segment = "hall"
driver = "scpi"
address = "127.0.0.1:{port}"
timeout = "5s"
poll = "1s"
tags.volts = {{ ask = "V?", write = "V {{value}}", type = "f64", access = "rw", unit = "V" }}
tags.blind = {{ write = "B {{value}}", type = "f64", access = "w" }}
tags.quiet = {{ ask = "B?", type = "f64", poll = false }}
[devices.meter]
segment = "hall"
driver = "scpi"
address = "127.0.0.1:{meter_port}"
timeout = "5s"
poll = "1s"
tags.amps = {{ ask = "I?", type = "f64", unit = "A" }}
"""
VOLTS, BLIND, QUIET = (f"hall/source/{name}" for name in ("volts", "blind", "quiet"))
AMPS = "hall/meter/amps"
# The source clamps its voltage, and the meter overflows at one voltage.
VOLTS_MAX, OVERFLOW_VOLTS = 50, 13


def instrument(values, delay_s):
    """Like a serial instrument, it acknowledges no command, and executes each a little later."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            with contextlib.suppress(ConnectionError):
                self.serve()

        def serve(self):
            for line in self.rfile:
                time.sleep(delay_s)
                name, _, text = line.decode().strip().partition(" ")
                values["I"] = "overflow" if values["V"] == OVERFLOW_VOLTS else values["V"] / 1_000
                if name.endswith("?"):
                    self.wfile.write(f"{values.get(name[:-1], 0)}\n".encode())
                else:
                    values[name] = min(float(text), VOLTS_MAX)

    server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    values = {"V": 0.0}
    with instrument(values, 0.03) as source, instrument(values, 0) as meter:
        text = SITE.format(port=source.server_address[1], meter_port=meter.server_address[1])
        with Site(tmp_path_factory.mktemp("site"), text, nodes=1, node_toml=LONG_LEASE) as site:
            yield site
        source.shutdown()
        meter.shutdown()


@pytest.fixture
def lab(site):
    with labkeeper.connect(site.endpoints, timeout=60) as lab:
        until(lambda: lab.get(VOLTS).is_good, "the source is read")
        lab.set(VOLTS, 0, wait="verified")
        yield lab


def test_plain_sweep_has_the_current_of_each_voltage(lab):
    with lab.record_run() as run:
        for volts in range(1, 11):
            lab.set(VOLTS, volts)
            run.record(bias=volts, current=lab.measure(AMPS))

    data = lab.load_run(run.id)
    assert data["current"] * 1_000 == pytest.approx(data["bias"])
    assert (data.columns, data.run.message, data.run.warning) == (
        ["time", "bias", "current"],
        "",
        "",
    )


def test_set_and_measure_waits_for_an_earlier_setpoint(lab):
    for volts in range(1, 4):
        lab.set(BLIND, 0)
        lab.set(VOLTS, volts)
        assert lab.set_and_measure({BLIND: volts}, AMPS).value == pytest.approx(volts / 1_000)


def test_asyncio_measurement_waits_even_for_a_setpoint_that_is_still_being_sent(site, lab):
    async def sweep():
        async with labkeeper.aio.connect(site.endpoints, timeout=60) as client:
            await client.set(VOLTS, 1)
            first = await client.measure(AMPS)
            _, second = await asyncio.gather(client.set(VOLTS, 2), client.measure(AMPS))
            return [first.value, second.value]

    assert asyncio.run(sweep()) == pytest.approx([0.001, 0.002])


def test_rows_during_a_ramp_are_marked_and_counted_until_it_is_stopped(lab):
    with lab.record_run() as run:
        lab.set(VOLTS, 10, ramp_per_s=0.01)
        run.record(current=lab.measure(AMPS))
        run.record(current=(float(lab.measure(AMPS)), "A"))
        lab.stop(VOLTS)
        run.record(current=lab.measure(AMPS))

    data = lab.load_run(run.id)
    assert data["setpoints.unsettled"].tolist() == [VOLTS, VOLTS, None]
    assert (run.unsettled_rows, data.unsettled_rows, data.run.state) == (2, 2, "done")
    assert data.run.message == data.run.warning
    assert data.run.message.startswith("2 rows were measured while a setpoint was moving")


def test_clamped_setpoint_warns_at_the_users_line(lab):
    lab.set(VOLTS, VOLTS_MAX + 1)
    with warnings.catch_warnings(record=True, action="always") as warned:
        assert lab.measure(AMPS).unsettled == (VOLTS,)
    [warning] = warned
    assert (warning.filename, "verify_failed" in str(warning.message)) == (__file__, True)


def test_actor_waits_too_but_leaves_the_alarm_of_a_failed_setpoint(lab):
    lab._session.sender = lambda: Sender("hall/actor", is_blocked=True, time_left=None)
    for volts in (1, 2, 3):
        lab.set(VOLTS, volts)
        assert lab.measure(AMPS).value == pytest.approx(volts / 1_000)

    lab.set(VOLTS, 10, ramp_per_s=0.01)
    assert lab.measure(AMPS).unsettled == (VOLTS,)

    lab.set(VOLTS, VOLTS_MAX + 2)
    with pytest.warns(labkeeper.SetpointWarning, match="verify_failed"):
        lab.measure(AMPS)
    until(
        lambda: "system/command-failed/source" in [alarm.name for alarm in lab.alarms()],
        "the failure has its alarm",
    )


def test_bad_reading_becomes_an_empty_cell_only_on_request(site, lab):
    def sweep(run):
        for volts in (OVERFLOW_VOLTS, 1, OVERFLOW_VOLTS):
            lab.set(VOLTS, volts)
            run.record(bias=volts, current=lab.measure(AMPS))

    with pytest.raises(labkeeper.BadQuality), lab.record_run() as run:
        sweep(run)
    with pytest.raises(ValueError, match="expected 'raise' or 'empty'"):
        lab.record_run(on_bad_reading="skip")
    with lab.record_run(on_bad_reading="empty") as run:
        sweep(run)

    data = lab.load_run(run.id)
    assert data["current"] == pytest.approx([math.nan, 0.001, math.nan], nan_ok=True)
    assert [str(quality)[:4] for quality in data["current.quality"]] == ["bad:", "None", "bad:"]
    assert (data.units, data.empty_cells, run.empty_cells) == ({"current": "A"}, 2, 2)

    for record in (data.run, lab.get_run(run.id), lab.wait_run(run.id)):
        assert (record.empty_cells, record.unsettled_rows) == (2, 0)
    assert [record.empty_cells for record in lab.runs() if record.id == run.id] == [None]

    counted = "2 cells are empty because of bad readings"
    assert (data.run.state, data.run.message, data.run.warning) == ("done", counted, counted)
    assert counted in site.cli("runs", "wait", str(run.id))
    assert counted in site.cli("runs", "list")


def test_plain_sweep_is_right_when_the_owner_is_killed_after_a_setpoint(tmp_path):
    with Site(tmp_path, on_free_ports(rarely_polled_site.SITE)) as site:
        lab = rarely_polled_site.connect(site.endpoints)
        site.wait_for_sessions()
        for level in range(1, 7):
            owner = site.owner("hall")
            if level == 3:
                # The frozen owner cannot write it, so its successor must.
                owner.freeze()
            lab.set(rarely_polled_site.LEVEL, level)
            if level == 3:
                owner.kill()
            assert rarely_polled_site.good_value(lab.measure(rarely_polled_site.MONITOR)) == level


@pytest.mark.parametrize(
    ("read", "write", "value"),
    [("", BLIND, 7.0), (QUIET, BLIND, 8.0)],
    ids=["write-only", "unpolled readback"],
)
def test_ophyd_set_waits_for_no_sample_that_cannot_come(site, lab, read, write, value):
    async def set_signal():
        async with labkeeper.aio.connect(site.endpoints, timeout=60) as client:
            signal = SignalW(TagBackend(client, float, read=read, write=write))
            await signal.connect()
            await signal.set(value, timeout=30)

    asyncio.run(set_signal())
    assert lab.read(write).setpoint.value == value
    assert not read or lab.get(read).value == value
