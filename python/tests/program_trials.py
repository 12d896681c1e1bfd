"""Runs a program on the bench, kills it at chosen points, and reads its report."""

from dataclasses import replace
from typing import Any

from labkeeper.driver._authoring import _program_bench
from labkeeper.driver._authoring._program_bench import _Scenario, _Trial

HOUR = 3_600


def trial(cls, *kills, **scenario):
    """Returns a run that is killed at the first kill point that contains each of the texts, in
    their order.
    """
    pending = list(kills)

    def is_killed(points):
        return bool(
            pending and all(part in points[-1] for part in pending[0].split("*")) and pending.pop(0)
        )

    result = _Trial(
        replace(_Scenario(cls, {}, {}, {}, time_limit=30 * 24 * HOUR), **scenario), is_killed
    )
    result.pending = pending
    return result


def resumed(cls, *kills, during_downtime=lambda _: None, **scenario):
    run = trial(cls, *kills, **scenario)
    run_process = run._run_process
    run._run_process = lambda: run_process() or during_downtime(run)
    report = run.run()
    assert not run.pending, f"the run has no such kill point among {run.kill_points}"
    return report


def timeline(report):
    return [(round(write.time), write.value) for write in report.writes]


def values(report):
    return [write.value for write in report.writes]


def stop(run):
    run.site.set_own_tag("running", False)


def killed_everywhere(cls: Any, **scenario: Any) -> list[Any]:
    """Returns the undisturbed report, and one for each kill point."""
    undisturbed = trial(cls, **scenario)
    reports = [undisturbed.run()]
    same = replace(undisturbed.scenario, writes_before_stop=undisturbed.writes_before_stop or 0)
    for count in range(1, len(undisturbed.kill_points) + 1):
        killed = _program_bench._Trial(same, lambda points, count=count: len(points) == count)
        reports.append(killed.run())
    return reports
