"""A program waits while the site suspends its run after an outage. These tests use the bench's
simulated site and clock.
"""

from unittest.mock import Mock

import pytest
from program_trials import timeline, trial
from sample_programs import TARGET, TEMPERATURE, program

from labkeeper import Rejected
from labkeeper._plans import _presets
from labkeeper.program import Program


class Dwell(Program):
    def run(self, lab):
        try:
            self.once("pump", lab.set, TARGET, 1)
            self.sleep("10s")
            self.once("voltage", lab.set, TARGET, 5000)
        finally:
            self.once("off", lab.set, TARGET, 0)


@pytest.mark.parametrize("kills", [(), ("middle",)])
@pytest.mark.parametrize(
    ("scenario", "state", "later"), [({}, "done", [5000, 0]), ({"stop_after": 99}, "stopped", [0])]
)
def test_suspended_run_writes_nothing_until_it_is_resumed_or_ended(kills, scenario, state, later):
    def with_suspension(call):
        def respond(request):
            response = call(request)
            response.suspended = 5 <= run.site.simulation.time < 100
            return response

        return respond

    run = trial(Dwell, *kills, **scenario)
    run.site.GetRun, run.site.AppendRun = (
        with_suspension(run.site.GetRun),
        with_suspension(run.site.AppendRun),
    )
    report = run.run()
    assert not run.pending
    assert (report.state, timeline(report)) == (state, [(0, 1), *((100, value) for value in later)])


def wait_for_temperature(self, lab):
    self.once("pump", lab.set, TARGET, 1)
    with pytest.raises(TimeoutError):
        self.until(TEMPERATURE, above=500, timeout="10s")
    self.once("voltage", lab.set, TARGET, 5000)


@pytest.mark.parametrize(
    ("cls", "kills"), [(Dwell, ()), (Dwell, ("middle",)), (program(wait_for_temperature), ())]
)
@pytest.mark.parametrize("pause_s", [2, 95])
def test_wait_keeps_the_time_that_was_left_at_the_pause(cls, kills, pause_s):
    def with_pause(call):
        def respond(request):
            now = run.site.simulation.time
            for step in run.site.run.steps if now >= 5 + pause_s else ():
                if step.state == "running" and step.wait_ms == 10_000:
                    step.wait_ms += pause_s * 1_000
                    step.deadline_unix_ns += pause_s * 10**9
            response = call(request)
            response.suspended = 5 <= now < 5 + pause_s
            return response

        return respond

    run = trial(cls, *kills, tags={TEMPERATURE: 20})
    run.site.GetRun, run.site.AppendRun = (
        with_pause(run.site.GetRun),
        with_pause(run.site.AppendRun),
    )
    assert timeline(run.run())[:2] == [(0, 1), (10 + pause_s, 5000)]


@pytest.mark.parametrize(("method", "is_down"), [("set", True), ("run", False)])
def test_failure_is_not_lost_when_the_site_drops_its_command(method, is_down):
    def body(self, lab):
        self.once("pump", getattr(lab, method), TARGET, 1, wait="committed")
        self.sleep("10s")
        self.once("voltage", lab.set, TARGET, 5000)

    def commit(request, **more):
        command = execute(request, **more)
        if request.value.integer == 1:
            command.state = "COMMAND_STATE_COMMITTED"
            pumps.append(command)
        return command

    def with_pause(call):
        def respond(request):
            response, now = call(request), run.site.simulation.time
            response.suspended = now < 20
            if now >= 15:
                run.site._commands.pop(pumps[0].id, None)
            return response

        return respond

    def fail_pump(run):
        pumps[0].state = "COMMAND_STATE_FAILED"
        if is_down:
            del run.site._commands[pumps[0].id]
        run.site.GetRun, run.site.AppendRun = (
            with_pause(run.site.GetRun),
            with_pause(run.site.AppendRun),
        )

    run, pumps = trial(program(body), "start of*sleep"), []
    run_process = run._run_process
    run._run_process = lambda: run_process() or fail_pump(run)
    execute, run.site._execute = run.site._execute, commit
    report = run.run()
    assert (report.state, timeline(report), TARGET in report.message) == ("failed", [(0, 1)], True)


@pytest.mark.parametrize("error", [None, Rejected("a restore has 1 to 500 rows", "LAB5001")])
@pytest.mark.parametrize(("actor", "requests"), [("program hall/anneal", 1), ("ann", 0)])
def test_program_reports_a_preset_whose_rows_are_all_equal(actor, requests, error):
    def compare(*_, **__):
        yield from ()
        return Mock(rows=[Mock(equal=True, warnings=[])])

    session = Mock(actor=actor, read_local=compare, mutate=Mock(return_value=(), side_effect=error))
    with pytest.raises(StopIteration) as end:
        next(_presets.restore_preset(session, "cold"))
    assert (end.value.value.state, session.mutate.call_count) == ("done", requests)
