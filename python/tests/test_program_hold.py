"""The hold of `until` ends on time when the site time is corrected, and after no other gap. Needs
no node.
"""

import pytest
from program_trials import HOUR, trial
from sample_programs import TARGET, TEMPERATURE, program

from labkeeper._programs._journal import ProgramLab
from labkeeper._rpc._wire import pb
from labkeeper.driver._authoring._program_bench import _SimulatedLab
from labkeeper.driver._authoring._simulation import DEVICE

PROGRAM_SEGMENT, TAG_SEGMENT = DEVICE.partition("/")[0], TEMPERATURE.partition("/")[0]


def settle(self, lab):
    self.until(TEMPERATURE, above=1, lasting=60)
    self.once("settled", lab.set, TARGET, 1)
    self.until(TEMPERATURE, above=1, lasting=60)


def cluster_status(causes, corrections, moved=None):
    """Returns the status after one grant of every segment for each cause. The segment `moved` has
    also left its owner and returned.
    """
    nodes, epoch = (
        [{"name": "n1", "session": {"id": 1 + causes.count("RESTARTED")}}],
        7 + 100 * len(causes),
    )
    status = pb.GetClusterStatusResponse(
        initialised=True, nodes=nodes, time={"corrections": corrections}
    )
    for name in ("other", TAG_SEGMENT, PROGRAM_SEGMENT):
        status.segments.add(
            name=name, owner="n1", epoch=epoch, takeover_epoch=8 if causes and name == moved else 7
        )
    return status


def interrupt(
    monkeypatch,
    causes=("RELEASED",),
    back=HOUR,
    downtime=10,
    false=(),
    bad=(),
    quality="BAD_NOT_YET_READ",
    is_full=False,
    **status,
):
    """Grants the segments again after 40 s, and with a downtime kills the process 2 s later.
    `false` and `bad` are such seconds.
    """
    run = trial(
        program(settle),
        tags={TEMPERATURE: lambda simulation: 2 * (int(simulation.time) not in false)},
        downtime=downtime,
    )
    site, simulation, grants = run.site, run.site.simulation, []
    now_ns, read = site.now_ns, site._reading

    def pause(lab, _):
        run.advance(1)
        if int(simulation.time) == 40:
            grants[:] = causes
            site.now_ns = lambda: now_ns() - back * 10**9
        if int(simulation.time) == 42 and downtime:
            lab._is_dead, site.run.full = True, is_full

    def reading(tag):
        result = read(tag)
        if tag == TEMPERATURE and int(simulation.time) in bad:
            result["sample"]["quality"] = f"QUALITY_{quality}"
        return result

    append = site.AppendRun
    site.AppendRun = lambda request: pb.AppendRunResponse(
        time_unix_ns=append(request).time_unix_ns, full=site.run.full
    )
    site._reading = reading
    site.GetClusterStatus = lambda _: cluster_status(
        grants, int(back != 0 and simulation.time >= 40), **status
    )
    monkeypatch.setattr(_SimulatedLab, "pause_between_polls", pause)
    monkeypatch.setattr(_SimulatedLab, "read_grants", ProgramLab.read_grants)
    monkeypatch.setattr("labkeeper._inference._run.Run._are_commands_retained", lambda _: True)
    return run


FORWARD = {
    "causes": [],
    "back": -HOUR,
    "downtime": 0,
    "quality": "UNCERTAIN_STALE",
    "bad": range(40, 43),
}
CASES = {
    "forward": (FORWARD, 60),
    "forward, then false": (FORWARD | {"false": [43]}, 44 + 60),
    "forward, and stale for long": (FORWARD | {"bad": range(40, 100)}, 100 + 60),
    "stale long after forward": (FORWARD | {"bad": [50]}, 51 + 60),
    "stale without a correction": (FORWARD | {"back": 0}, 43 + 60),
    "forward, and stale at the end": (FORWARD | {"bad": range(40, 65)}, 65),
    "forward and crash": (FORWARD | {"downtime": 10}, 52 + 60),
    "correction": ({}, 60),
    "two corrections": ({"causes": ["RELEASED"] * 2}, 60),
    "unrelated segment moves": ({"moved": "other"}, 60),
    "device reconnects": ({"bad": range(40, 55)}, 60),
    "earlier excursion": ({"false": [19]}, 20 + 60),
    "hold has just begun": ({"false": [38]}, 39 + 60),
    "false at the last reading": ({"false": [41]}, 52 + 60),
    "false at the first reading": ({"false": [52]}, 53 + 60),
    "sensor fails": ({"bad": [52], "quality": "BAD_NO_VALUE"}, 53 + 60),
    "no reading before the correction": ({"bad": [39]}, 52 + 60),
    "device stays away": ({"bad": range(40, 100)}, 100 + 60),
    "long gap": ({"downtime": 58}, 100 + 60),
    "crash": ({"causes": [], "back": 0}, 52 + 60),
    "release": ({"back": 0}, 52 + 60),
    "takeover and correction": ({"causes": ["RELEASED", "RESTARTED"]}, 52 + 60),
    "takeover among many grants": ({"causes": ["RELEASED"] * 20 + ["RESTARTED"]}, 52 + 60),
    "node restarts": ({"causes": ["RESTARTED"]}, 52 + 60),
    "program's segment moves": ({"moved": PROGRAM_SEGMENT}, 52 + 60),
    "tag's segment moves": ({"moved": TAG_SEGMENT}, 52 + 60),
    "full journal": ({"is_full": True}, 52 + 60),
}


@pytest.mark.parametrize("case", CASES)
def test_hold_continues_only_after_a_correction(monkeypatch, case):
    options, settled_at = CASES[case]
    report = interrupt(monkeypatch, **options).run()
    assert (report.state, report.writes[0].time, report.duration) == (
        "done",
        settled_at,
        settled_at + 60,
    )


def test_hold_with_progress_in_another_format_starts_again(monkeypatch):
    run = interrupt(monkeypatch)
    run_process = run._run_process
    run._run_process = lambda: (
        run_process() or setattr(run.site.run.steps[1], "replay", '{"0":[39,39,0,[["n1",1,7,0]]]}')
    )
    assert run.run().writes[0].time == 52 + 60


def test_noisy_holds_share_one_step(monkeypatch):
    run = interrupt(monkeypatch, false=range(0, 200, 3))
    run.run()
    assert [step.kind for step in run.site.run.steps] == [
        "until",
        "hold",
        "resume",
        "once",
        "until",
    ]
