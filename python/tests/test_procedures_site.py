"""What the bench cannot simulate: arrays, ramps, unpolled tags and the site's own journal."""

from pathlib import Path

from conftest import LONG_LEASE
from harness import until
from workbench_site import Workbench, workbench

from labkeeper import RunRecord

PROGRAM = "bench/program"
ONE_NODE = {"nodes": 1, "node_toml": LONG_LEASE}


def start_until_last_wait(bench: Workbench) -> RunRecord:
    run = bench.lab.start_run(PROGRAM)

    def is_waiting() -> bool:
        journal = bench.lab.run_journal(run)
        assert journal is None or journal.state == "running", journal
        return journal is not None and any(step.kind == "until" for step in journal.steps)

    until(is_waiting, "the run has reached its wait")
    return run


def crash_and_continue(bench: Workbench) -> None:
    (node,) = bench.site.nodes.values()
    node.kill()
    node.start()
    bench.await_devices()
    bench.lab.set(f"{PROGRAM}/go", True)


def finish_after_crash(bench: Workbench) -> RunRecord:
    """Kills the node in the run's last wait. The instrument must then get nothing more."""
    run = start_until_last_wait(bench)
    events = list(bench.instrument.events)

    crash_and_continue(bench)
    ended = bench.lab.wait_run(run, 60)

    assert any(step.kind == "resume" for step in bench.lab.run_journal(run).steps)
    assert bench.instrument.events == events
    return ended


def test_replay_of_a_program_does_not_measure_unpolled_tags(tmp_path: Path) -> None:
    with workbench(tmp_path, "NamedCurve", **ONE_NODE) as bench:
        data = bench.lab.load_run(finish_after_crash(bench))

        assert bench.instrument.values["output"] == 0
        assert data["current"].tolist() == [2, 4, 2]


def test_replay_takes_arrays_from_the_rows(tmp_path: Path) -> None:
    with workbench(tmp_path, "Traces", **ONE_NODE) as bench:
        data = bench.lab.load_run(finish_after_crash(bench))

        assert bench.instrument.values["output"] == 0
        assert (len(data), data["total"][-1]) == (3, 100 + 4 + 6)


def test_replay_gets_the_arrays_that_no_row_has_until_the_run_ends(tmp_path: Path) -> None:
    def replay_files() -> list[Path]:
        return [file for file in tmp_path.rglob("*.parquet") if len(file.name.split("-")[0]) > 18]

    with workbench(tmp_path, "UnrecordedTrace", **ONE_NODE) as bench:
        run = start_until_last_wait(bench)
        assert replay_files()
        crash_and_continue(bench)
        ended = bench.lab.wait_run(run, 60)

        assert (ended.warning, bench.instrument.events.count("current?")) == ("", 3)
        assert bench.lab.load_run(ended)["difference"].tolist() == [[4.0] * 5_000] * 2
        until(lambda: not replay_files(), "the replay table is deleted")


def test_setpoint_waits_for_its_ramp_unless_it_is_told_not_to(tmp_path: Path) -> None:
    with workbench(tmp_path, "Ramp", **ONE_NODE) as bench:
        run = start_until_last_wait(bench)
        crash_and_continue(bench)
        until(lambda: len(bench.lab.load_run(run)) == 3, "the new process has measured")
        bench.lab.stop_run(run)
        ended = bench.lab.wait_run(run, 60, check=False)
        data = bench.lab.load_run(run)

        assert (ended.state, bench.instrument.values["gate"]) == ("stopped", 0)
        assert data["gate"][0] == 1
        assert data["setpoints.unsettled"].tolist() == [None, "bench/dac/gate", "bench/dac/gate"]


def test_run_is_resumed_from_shared_entries_of_the_journal(tmp_path: Path) -> None:
    with workbench(tmp_path, "LongSweep", **ONE_NODE) as bench:
        ended = finish_after_crash(bench)
        steps = bench.lab.run_journal(ended).steps

        assert bench.lab.load_run(ended)["current"].tolist()[:-1] == [*range(0, 160, 2)]
        assert len(steps) < 20
        assert any(step.kind == "steps" and step.name.startswith("11 to") for step in steps)
