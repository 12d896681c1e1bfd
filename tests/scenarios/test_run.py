"""Sites run side by side, and one that does not finish leaves the others running."""

import threading
from pathlib import Path

import pytest
import run
from plan import Plan
from record import Record
from report import Tally
from story import Story


def test_all_sites_are_counted(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    both_running = threading.Barrier(2, timeout=60)

    def perform(job: run.Job) -> dict[str, Record]:
        both_running.wait()
        if job.title == "a":
            raise TimeoutError
        return {"d": Story().record()}

    monkeypatch.setattr(run, "perform", perform)
    jobs = (run.Job(title, Plan({}, []), tmp_path) for title in "abcd")
    tally = Tally()

    run.perform_all(jobs, site_count=2, tally=tally)

    assert tally.scenario_count == 3
    assert tally.unfinished_sites == ["a"]
