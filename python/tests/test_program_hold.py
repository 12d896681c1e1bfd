"""The hold of `until` keeps its observed time when the site time is set back, and after no other restart. Needs no node."""

import pytest
from test_programs import HOUR, TARGET, TEMPERATURE, program, trial

from labkeeper._wire import pb
from labkeeper.driver._program_bench import _SimulatedLab
from labkeeper.driver._simulation import DEVICE


def settle(self, lab):
    self.until(TEMPERATURE, above=1, lasting=60)
    self.once("settled", lab.set, TARGET, 1)
    self.until(TEMPERATURE, above=1, lasting=60)


def grant(index, cause):
    fields = {"from": "n1", "to": "n1", "ended_ms": 0, "cause": f"GRANT_CAUSE_{cause}"}
    return pb.TakeoverStatus(segment=DEVICE.partition("/")[0], log_index=index, **fields)


def interrupt(monkeypatch, causes=("RELEASED",), back=HOUR, downtime=10, false=(), bad=(), quality="NOT_YET_READ", is_full=False):
    """Grants the segment again after 40 s, and kills the process 2 s later. `false` and `bad` are the seconds with such readings."""
    run = trial(program(settle), tags={TEMPERATURE: lambda simulation: 2 * (int(simulation.time) not in false)}, downtime=downtime)
    site, simulation, grants = run.site, run.site.simulation, [grant(1, "RESTARTED")]
    now_ns, read = site.now_ns, site._reading

    def pause(lab, _):
        run.advance(1)
        if int(simulation.time) == 40:
            grants[:] = [*(grant(2, cause) for cause in causes), *grants][:20]
            site.now_ns = lambda: now_ns() - back * 10**9
        if int(simulation.time) == 42:
            lab._is_dead, site.run.full = True, is_full

    def reading(tag):
        result = read(tag)
        if tag == TEMPERATURE and int(simulation.time) in bad:
            result["sample"]["quality"] = f"QUALITY_BAD_{quality}"
        return result

    append = site.AppendRun
    site.AppendRun = lambda request: pb.AppendRunResponse(time_unix_ns=append(request).time_unix_ns, full=site.run.full)
    site._reading = reading
    monkeypatch.setattr(_SimulatedLab, "_pause_between_polls", pause)
    monkeypatch.setattr(_SimulatedLab, "_read_grants", lambda _: grants, raising=False)
    monkeypatch.setattr("labkeeper._run.Run._are_commands_retained", lambda _: True)
    return run


CASES = {
    "correction": ({}, 52 + 21),
    "device reconnects": ({"bad": range(40, 55)}, 55 + 21),
    "earlier excursion": ({"false": [19]}, 52 + 41),
    "false at the last reading": ({"false": [41]}, 52 + 60),
    "false at the first reading": ({"false": [52]}, 53 + 60),
    "sensor fails": ({"bad": [52], "quality": "NO_VALUE"}, 53 + 60),
    "no reading before the correction": ({"bad": [39]}, 52 + 60),
    "device stays away": ({"bad": range(40, 100)}, 100 + 60),
    "long gap": ({"downtime": 58}, 100 + 60),
    "crash": ({"causes": [], "back": 0}, 52 + 60),
    "release": ({"back": 0}, 52 + 60),
    "takeover and correction": ({"causes": ["RELEASED", "RESTARTED"]}, 52 + 60),
    "takeover beyond the list": ({"causes": ["RELEASED"] * 20 + ["RESTARTED"]}, 52 + 60),
    "full journal": ({"is_full": True}, 52 + 60),
}


@pytest.mark.parametrize("case", CASES)
def test_hold_continues_only_after_a_correction(monkeypatch, case):
    options, settled_at = CASES[case]
    report = interrupt(monkeypatch, **options).run()
    assert (report.state, report.writes[0].time, report.duration) == ("done", settled_at, settled_at + 60)


def test_noisy_holds_share_one_step(monkeypatch):
    run = interrupt(monkeypatch, false=range(0, 200, 3))
    run.run()
    assert [step.kind for step in run.site.run.steps] == ["until", "hold", "resume", "once", "until"]
