"""The rows of runs without a site: their conversion, and their replay on the bench."""

import contextlib
import itertools
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pint
import pytest
import xarray
from array_readings import reading
from program_trials import resumed, trial
from sample_programs import RESISTANCE, TARGET, TEMPERATURE, program

import labkeeper
from labkeeper._programs._run_record import ProgramRecord
from labkeeper._records._row_buffer import RowBuffer, to_cells
from labkeeper._records._run_table import RunData
from labkeeper.driver._authoring._simulation import SimulatedSite
from labkeeper.driver.bench import run_program
from labkeeper.recording import ArrayRecorder


def scalar(value, quality="good"):
    return replace(reading(value, 0, quality), is_array=False, unit="K")


def stored(buffer):
    buffer.close_batch()
    return RunData([(batch.end_row - batch.first_row, batch.columns) for batch in buffer.batches])


def column(report, name):
    return [row[name] for row in report.rows if name in row]


@pytest.mark.parametrize(
    ("value", "error", "text"),
    [
        ((1.0, "mK"), ValueError, "holds f64 in 'K', not f64 in 'mK'"),
        ("warm", ValueError, "not text"),
        ([1.0], ValueError, "not arrays"),
        (1j, ValueError, "both real and complex"),
        (np.zeros(2, complex), ValueError, "both real and complex"),
        ([0, np.complex128(1j)], ValueError, "both real and complex"),
        ([np.ones(2, "complex64")], ValueError, "both real and complex"),
        ([[1], [1, 2]], TypeError, "not an array"),
        ({}, TypeError, "a dict cannot"),
        (2**64, ValueError, "64-bit"),
        (np.zeros(5 << 20), ValueError, "36 MiB"),
        (scalar(4.0, "bad:timeout"), labkeeper.BadQuality, "timeout"),
    ],
)
def test_invalid_value_is_refused_at_once_and_leaves_no_part_of_its_row(value, error, text):
    buffer = RowBuffer()
    buffer.add(to_cells({"t": scalar(4.2)}, 0))
    with pytest.raises(error, match=text):
        buffer.add(to_cells({"other": 1, "t": value}, 0))
    assert (stored(buffer).columns, stored(buffer)["t"].tolist()) == (["time", "t"], [4.2])


def test_units_come_from_readings_pairs_and_quantities_and_an_uncertain_reading_is_marked():
    buffer = RowBuffer()
    for value in (
        scalar(1, "uncertain:stale"),
        (2.5, "K"),
        pint.Quantity(3, "K"),
        (pint.Quantity(4_000, "mK"), "K"),
        np.float32(5),
        None,
    ):
        buffer.add(to_cells({"t": value}, 0))
    data = stored(buffer)
    assert np.array_equal(data["t"], [1, 2.5, 3, 4, 5, np.nan], equal_nan=True) and data.units == {
        "t": "K"
    }
    assert data["t.quality"].tolist() == ["uncertain:stale", *[None] * 5]


@pytest.mark.parametrize(
    ("type", "good"),
    [("f64", 1.5), ("u16", 2), ("u16", 0.5), ("bool", True), ("string(8)", "on"), ("bool", 3.0)],
)
def test_empty_cell_keeps_the_unit_and_hides_the_last_good_value(type, good):
    bad = replace(scalar(good, "bad:timeout"), type=type)
    is_mistyped = (type, good) == ("bool", 3.0)
    buffer = RowBuffer()
    for value in (scalar(good), bad) if is_mistyped else (bad, scalar(good), bad):
        buffer.add(to_cells({"t": value}, 0, on_bad_reading="empty"))
        buffer.close_batch()

    data = stored(buffer)
    assert data.to_pandas().t.dropna().tolist() == [good]
    assert (data.units, data["t.quality"][-1]) == ({"t": "K"}, "bad:timeout")
    assert buffer.counts.empty_cells == data.empty_cells == len(data) - 1


def test_column_with_only_bad_readings_exists():
    buffer = RowBuffer()
    bad = replace(scalar(None, "bad:timeout"), type="f64")
    buffer.add(to_cells({"t": bad}, 0, on_bad_reading="empty"))
    assert np.isnan(stored(buffer)["t"]).tolist() == [True]


def test_resumed_run_counts_the_marks_of_its_earlier_processes():
    bad = scalar(None, "bad:timeout")
    moving = replace(scalar(1.0), unsettled=(TARGET,))

    def run(self, lab):
        for target in (1, 2):
            self.once(f"set {target}", lab.set, TARGET, target)
            self.record(a=bad, b=bad)
            self.step(f"row {target}", self.record, a=self.step(f"a {target}", lambda: moving))

    cls = program(run, on_bad_reading="empty")
    kills = run_program(cls, kill_at="each step").kills
    for number in range(len(kills) + 1):
        killed = trial(cls)
        killed._is_killed = lambda points, number=number: len(points) == number
        assert killed.run().state == "done"
        assert killed.site.run.end.message == (
            "4 cells are empty because of bad readings; "
            "2 rows were measured while a setpoint was moving or had failed"
        ), number


def test_resumed_run_that_records_nothing_more_counts_all_stored_rows(monkeypatch):
    def run(self, lab):
        while lab.read(TEMPERATURE).checked() < 20:
            self.record(t=lab.read(TEMPERATURE))
            self.sleep(2)

    counted = []
    monkeypatch.setattr(ProgramRecord, "store_end", lambda *_, rows, counts: counted.append(rows))
    report = resumed(
        program(run),
        "after storing the rows from 3",
        tags={TEMPERATURE: lambda simulation: simulation.time},
        downtime=100,
    )
    assert counted[-1] == len(report.rows) == 4


@pytest.mark.parametrize("index", [(), "a/b/x", ["a/b/x", "a.b.x"]])
def test_columns_keep_their_tags_as_names_except_in_netcdf(monkeypatch, index):
    buffer = RowBuffer()
    buffer.add(to_cells({"a/b/x": (1.0, "K"), "a.b.x": 2.0, "a/b/trace": [1, 2]}, 0))
    dataset = stored(buffer).to_xarray(index)

    monkeypatch.setattr(xarray.Dataset, "to_netcdf", lambda written, path: written)
    written = dataset.isel({"a/b/trace_0": [0]}).to_netcdf("run.nc")
    assert not [name for name in (*written.variables, *written.dims) if "/" in name]
    assert written["a.b.x_"].attrs == {"units": "K", "long_name": "a/b/x"}
    assert (written["a.b.x"].item(), dataset["a/b/x"].attrs) == (2, {"units": "K"})


def test_masked_element_is_an_empty_cell():
    buffer = RowBuffer()
    for value in np.ma.array([1.0, 2.0], mask=[False, True]):
        buffer.add(to_cells({"t": value}, 0))
    assert np.array_equal(stored(buffer)["t"], [1, np.nan], equal_nan=True)


@contextlib.contextmanager
def ctrl_c_at(moment):
    """Raises `KeyboardInterrupt` at one point where Python handles signals: the start of a
    function, or the end of a built-in call.
    """
    moments = itertools.count()

    def interrupt(frame, event, argument):
        if event in ("call", "c_return") and next(moments) == moment:
            raise KeyboardInterrupt

    sys.setprofile(interrupt)
    try:
        yield
    finally:
        sys.setprofile(None)


def test_ctrl_c_at_any_moment_leaves_whole_rows():
    cells = to_cells({"text": "ab", "trace": np.ones(2, "uint16"), "flag": True, "x": 1.0}, 0)
    row_counts = set()
    for moment in range(400):
        buffer = RowBuffer()
        with pytest.raises(KeyboardInterrupt), ctrl_c_at(moment):
            for _ in range(100):
                buffer.add(cells)
                buffer.add(cells)
                buffer.close_batch()
        row_counts.add(buffer.row_count)
        buffer.add(cells)
        data = stored(buffer)
        assert len(data) == buffer.row_count
        for name in cells:
            assert len(data[name]) == len(data) and (data[name] == data[name][0]).all(), (
                moment,
                name,
            )
    assert row_counts >= set(range(5)), "the moments cover two batches"


def test_each_row_is_recorded_once_and_at_its_setpoint_wherever_the_run_is_killed():
    def run(self, lab):
        def point(target):
            self.record(inner=target)
            self.sleep(5)
            self.record(inner=-target)

        for target in (1, 2):
            self.once(f"set {target}", lab.set, TARGET, target)
            for _ in range(3):
                self.record(resistance=lab.measure(RESISTANCE), trace=[target, 0])
            self.step(f"point {target}", point, target)
            for index in range(4):
                self.record(fast=index)
                self.sleep(0.3)
        self.record(last=True)

    cls, tags = program(run), {RESISTANCE: lambda simulation: simulation.value(TARGET) * 10}
    report = run_program(cls, kill_at="each step", tags=tags)
    assert (column(report, "resistance"), column(report, "inner")) == (
        [10] * 3 + [20] * 3,
        [1, -1, 2, -2],
    )
    assert any("rows" in kill for kill in report.kills)
    for first in range(1, len(report.kills) + 1):
        for second in (first, first + 2):
            killed = trial(cls, tags=tags)
            killed._is_killed = lambda points, kills=(first, second): len(points) in kills
            assert killed.run().rows == report.rows, report.kills[first - 1]


def test_rows_after_a_polling_loop_are_kept_when_the_replay_leaves_it_at_once():
    def run(self, lab):
        for limit in (20, 200):
            while lab.read(TEMPERATURE).checked() < limit:
                self.record(t=lab.read(TEMPERATURE))
                self.sleep(2)
            self.record(reached=limit)
            self.sleep(10)

    report = resumed(
        program(run),
        "after storing the rows from 5",
        tags={TEMPERATURE: lambda simulation: simulation.time},
        downtime=100,
    )
    assert column(report, "reached") == [20, 200]
    assert column(report, "t") == pytest.approx([*range(0, 12, 2), *range(120, 200, 2)], abs=0.1)


def test_row_that_was_refused_and_retried_does_not_hide_the_next_one_in_a_replay():
    def run(self, lab):
        for point in (1, 2):
            for value in (scalar(0, "bad:timeout"), point):
                with contextlib.suppress(labkeeper.BadQuality):
                    self.record(point=point, value=value)
                    break

    assert column(resumed(program(run), "after storing the rows from 0"), "point") == [1, 2]


def test_changed_code_continues_after_the_stored_rows():
    def run(self, lab):
        for target in (1, 2):
            self.once(f"set {target}", lab.set, TARGET, target)
            self.record(x=target)
            self.record(x=-target)

    def change_code(killed):
        killed.site.run.code = "older"

    cls = program(run, resume_after_code_change=True)
    for kill in ("after storing the rows from 0", "at the start of*set 2"):
        assert column(resumed(cls, kill, during_downtime=change_code), "x") == [1, -1, 2, -2]


class Guarded(labkeeper.program.Program):
    def run(self, lab):
        try:
            for target in (100, 200):
                self.once(f"heat {target}", lab.set, TARGET, target)
                self.record(target=target)
        finally:
            self.record(target=0)
            self.once("off", lab.set, TARGET, 0)


def test_run_whose_rows_cannot_be_stored_switches_off_and_fails(monkeypatch):
    def full_disk(*_):
        raise labkeeper.InDoubt("less than 2 GiB are free")

    monkeypatch.setattr(SimulatedSite, "AppendRunRows", full_disk)
    report = run_program(Guarded)
    assert (report.state, [write.value for write in report.writes]) == ("failed", [100, 0])
    assert "the rows from 0 on cannot be stored: less than 2 GiB" in report.message


def test_resumed_run_whose_rows_are_missing_switches_off_and_fails():
    report = resumed(
        Guarded,
        "at the start of*heat 200",
        during_downtime=lambda killed: killed.site.appends.clear(),
    )
    assert (report.state, report.writes[-1].value, report.rows) == ("failed", 0, [])
    assert "have 0 of 1 rows" in report.message


def test_other_thread_cannot_record():
    def run(self, lab):
        with ThreadPoolExecutor() as pool:
            pool.submit(self.record, x=1).result()

    report = run_program(program(run))
    assert (report.state, report.rows) == ("failed", []) and "thread of run()" in report.message


def test_array_recorder_with_a_relative_folder_records_into_the_programs_run(tmp_path, monkeypatch):
    def run(self, lab):
        with ArrayRecorder("run-42") as recorder:
            recorder.add(reading(np.arange(3.0), 0), temperature=lab.measure(TEMPERATURE))
            recorder.add(lab.measure(RESISTANCE))

    monkeypatch.chdir(tmp_path)
    report = run_program(
        program(run), kill_at="each step", tags={TEMPERATURE: 4.2, RESISTANCE: 50.0}
    )
    assert report.rows == [{"a/b/c": [0, 1, 2], "temperature": 4.2}, {RESISTANCE: 50}]
    assert not list(tmp_path.iterdir())


def table(*rows):
    buffer = RowBuffer()
    for row in rows:
        buffer.add(to_cells(row, 0))
    return stored(buffer)


@pytest.mark.parametrize("y", [(0, 1), (0.5, 1.5), ("a", "b"), (False, True)])
def test_row_without_an_index_value_is_not_put_at_another_point_of_the_grid(y):
    data = table(
        {"x": 0, "y": y[0], "z": 1.0},
        {"x": 0, "y": y[1], "z": 2.0},
        {"x": 0, "z": 8.0},
        {"x": 1, "y": y[0], "z": 3.0},
        {"x": 1, "z": 9.0},
    )
    with pytest.warns(UserWarning, match="leaves out 2 of 5 rows.*the first is row 2"):
        grid = data.to_xarray(["x", "y"])

    assert grid.y.values.tolist() == list(y)
    assert np.array_equal(grid.z, [[1, 2], [3, np.nan]], equal_nan=True)


def test_parameters_named_id_and_label_are_kept_in_the_dataset():
    data = table({"x": 0})
    data.run = SimpleNamespace(id=7, label="A7", parameters={"id": 31, "label": "top", "n": 2})

    assert data.to_xarray().attrs == {
        "id": 7,
        "label": "A7",
        "id_": 31,
        "label_": "top",
        "n": 2,
    }
