"""Code as a user writes it first, on the bench: the clock, reads, arrays, lists and exceptions."""

import asyncio
import enum
import logging
import random
import time
from dataclasses import replace
from time import sleep

import numpy as np
import pytest
from program_trials import killed_everywhere, resumed, timeline, values
from sample_programs import BIAS, CURRENT, procedure

import labkeeper
from labkeeper._procedures import _checks, _client_results
from labkeeper._records._row_buffer import RowBuffer, to_cells
from labkeeper._records._run_table import RunData
from labkeeper.driver._authoring._simulation import SimulatedSite
from labkeeper.driver.bench import ReplayMismatch, run_program
from labkeeper.program import Kept, Procedure
from labkeeper.types import Via

TRACE = "bench/vna/trace"


class Mode(enum.Enum):
    SLOW = "slow"
    FAST = 2.5


def test_replay_does_not_repeat_the_plain_sleeps_between_finished_steps():
    def run(self):
        for level, seconds in ((2, 800), (4, 800), (9, 3)):
            self.set(BIAS, level)
            sleep(seconds)

    report = resumed(procedure(run), "after*= 9")
    assert timeline(report) == [(0, 2), (800, 4), (1600, 9), (1608, False)]
    assert "use self.sleep()" in report.warning


def test_many_short_plain_sleeps_warn_too_and_a_stop_ends_them():
    def run(self):
        while True:
            time.sleep(2)

    report = run_program(procedure(run), stop_after="5min")
    assert (report.state, timeline(report)) == ("stopped", [(300, False)])
    assert "use self.sleep()" in report.warning


def test_plain_sleep_does_not_keep_a_late_cleanup_from_switching_off():
    def cleanup(self):
        time.sleep(7_200)
        self.set(BIAS, 0)

    cls = procedure(lambda self: self.sleep("1d"), cleanup=cleanup)
    assert values(run_program(cls, stop_after="1h")) == [0]


def test_logging_and_progress_are_no_reads_of_the_clock():
    def run(self):
        for point in self.with_progress(range(3)):
            logging.getLogger("sweep").warning("at %s", self.call(time.time))
            self.set(BIAS, point)

    assert run_program(procedure(run)).warning == ""


def test_elapsed_time_continues_after_every_kill():
    def run(self):
        while (elapsed := self.elapsed()) < 200:
            self.record(current=self.measure(CURRENT), elapsed=elapsed)
            self.sleep("1min")

    for report in killed_everywhere(procedure(run)):
        assert [row["elapsed"] for row in report.rows] == pytest.approx([0, 60, 120, 180], abs=6)
        assert not report.warning


def test_row_from_the_plain_clock_is_reported():
    def run(self):
        start = time.time()
        for _ in range(3):
            self.sleep("1min")
            self.record(elapsed=time.time() - start)

    assert "reads the clock outside a step (time.time)" in run_program(procedure(run)).warning
    with pytest.raises(ReplayMismatch, match=r"elapsed = 0.0 in row 0, which has 60.0"):
        run_program(procedure(run), kill_at="each step")


def test_reads_through_the_client_replay_like_steps():
    def run(self):
        first = self.lab.get(CURRENT)
        self.set(BIAS, 1)
        second = self.lab.get(CURRENT)
        both = self.lab.get([BIAS, CURRENT])
        self.sleep("1h")
        self.set(BIAS, 100 * first + 10 * second + both[BIAS].setpoint.value)

    tags = {CURRENT: lambda site: 2 + len(site.writes)}
    for report in killed_everywhere(procedure(run), tags=tags):
        assert (report.state, values(report)) == ("done", [1, 231, False])


def test_run_of_version_0_5_is_resumed_under_its_own_rules(monkeypatch):
    def run(self):
        self.lab.get(CURRENT)
        self.set(BIAS, 0.1 + 0.2)
        self.sleep("1h")
        self.set(BIAS, 2)

    with monkeypatch.context() as released:
        released.setattr("labkeeper._procedures._step_log.FORMAT", 1)
        released.setattr("labkeeper._procedures._sequence.check_of", _checks._checksum)
        report = resumed(procedure(run), "middle", during_downtime=lambda _: released.undo())
    assert (report.state, values(report)) == ("done", [0.1 + 0.2, 2, False])


@pytest.mark.parametrize("seed", range(5))
def test_only_the_last_digits_of_a_call_may_differ(seed):
    chance = random.Random(seed)
    for _ in range(2_000):
        # The 13th digit puts many of these at the edge between two rounded values.
        number = float(f"{chance.randrange(10**11, 10**12)}5e{chance.randint(-30, 5)}")
        check = _checks.check_of(["set", {"a": number, "b": [1, number]}], seed)
        near, far = np.nextafter(number, chance.choice([0, np.inf])), number * (1 + 1e-10)
        assert _checks.is_same_call(check, ["set", {"b": [1.0, number], "a": float(near)}], seed)
        assert not _checks.is_same_call(check, ["set", {"a": far, "b": [1, number]}], seed)


def test_cancelled_task_fails_the_run_once_and_its_cleanup_runs():
    def cancelled():
        raise asyncio.CancelledError

    for report in killed_everywhere(procedure(lambda self: self.call(cancelled))):
        assert (report.state, values(report)) == ("failed", [False])
        assert "CancelledError" in report.message


def test_computed_traces_survive_every_kill():
    def run(self):
        dark = self.measure(TRACE).to_numpy()
        for volts in (1, 2):
            self.set(BIAS, volts)
            mean = np.mean([self.measure(TRACE).to_numpy() for _ in range(2)], axis=0)
            raw = self.measure(TRACE)
            self.record(signal=mean - dark, raw=raw, at=self.elapsed() * 0, z=complex(*raw.value))

    tags = {TRACE: lambda site: np.array([1.0, 2.0]) * (1 + site.value(BIAS))}
    rows = [
        {"signal": [1, 2], "raw": [2, 4], "at": 0, "z": 2 + 4j},
        {"signal": [2, 4], "raw": [3, 6], "at": 0, "z": 3 + 6j},
    ]
    for report in killed_everywhere(procedure(run), tags=tags):
        assert (report.state, report.warning, report.rows) == ("done", "", rows)


def test_array_must_be_recorded_below_level_6(monkeypatch):
    get_run = SimulatedSite.GetRun

    def at_level_5(site, request):
        response = get_run(site, request)
        response.feature_level = 5
        return response

    monkeypatch.setattr(SimulatedSite, "GetRun", at_level_5)
    cls = procedure(lambda self: self.record(peak=self.measure(TRACE).to_numpy().max()))
    report = run_program(cls, tags={TRACE: [1.0, 2.0]})
    assert (report.state, values(report)) == ("failed", [False])
    assert f"the array of {TRACE} was not recorded" in report.message


def test_misspelt_tag_fails_if_tags_are_given():
    cls = procedure(lambda self: self.measure("bench/smu/curent"))
    assert "curent is neither listed" in run_program(cls, tags={CURRENT: 1}).message
    assert run_program(cls).state == "done"


class Cooldown(Procedure):
    temperatures = Kept([300.0, 4.2], unit="K", limits=(0, 320))
    mode = Kept(Mode.SLOW)
    elapsed = Kept(0)

    def run(self):
        for kelvin in self.temperatures:
            self.set(BIAS, kelvin)
        self.record(mode=self.mode)
        self.mode = Mode.FAST


@pytest.mark.parametrize("given", [[77, 4.2], np.array([77, 4.2]), "77, 4.2", " [77.0,4.2] "])
def test_parameter_can_be_a_list_or_an_enum(given):
    report = run_program(
        Cooldown, kept={"temperatures": given, "mode": "slow"}, kill_at="each step"
    )
    assert (values(report), report.rows) == ([77, 4.2], [{"mode": "SLOW"}])
    assert report.kept["mode"] is Mode.FAST


@pytest.mark.parametrize(
    ("kept", "text"),
    [
        ({"temperatures": [77, 400]}, "400 is not a finite number from 0 to 320"),
        ({"temperatures": "77; 4"}, "it is not a list"),
        ({"temperatures": '["a"]'}, "'a' is not a number"),
        ({"mode": "medium"}, "One of SLOW, FAST"),
    ],
)
def test_invalid_list_or_member_fails_the_run_before_it_writes(kept, text):
    report = run_program(Cooldown, kept=kept)
    assert (report.state, values(report)) == ("failed", [])
    assert text in report.message


@pytest.mark.parametrize("seed", range(5))
def test_any_text_is_a_list_or_is_refused(seed):
    chance, member = random.Random(seed), vars(Cooldown)["temperatures"]
    for _ in range(2_000):
        text = "".join(chance.choices('[]", .-e0123NaN{}', k=chance.randrange(9)))
        try:
            items = member._typed(text)
        except labkeeper.driver.DeviceError:
            continue
        assert member._typed(member.plain(items)) == items
        assert all(type(item) is float and 0 <= item <= 320 for item in items)


def test_kept_list_refuses_a_change_that_would_not_be_stored():
    cls = procedure(lambda self: self.points.append(3), points=Kept([1, 2]))
    assert "assign a new list" in run_program(cls).message


def array_reading(tag, value, unit, axis=None):
    fields = (
        tag,
        np.array(value),
        unit,
        "good",
        None,
        "",
        None,
        "",
        "",
        "read",
        None,
        "",
        {},
        None,
    )
    return labkeeper.Reading(*fields, is_array=True, axis=axis)


def table(*rows):
    buffer = RowBuffer()
    for row in rows:
        buffer.add(to_cells(row, 0))
    buffer.close_batch()
    return RunData([(len(rows), buffer.batches[0].columns)])


def test_axis_is_stored_once_and_is_the_coordinate_of_its_arrays():
    axis = array_reading("a/b/hz", [5.0, 6.0], "Hz")
    raw = array_reading("a/b/s21", [1.0, 2.0], "V", axis)
    data = table(*({"x": x, "raw": raw, "z": raw.with_value(raw * 1j), "hz": axis} for x in (1, 2)))

    assert data["raw.x_axis"][1] is None
    dataset = data.to_xarray(index="x")
    assert dataset.z.sel(x=2, raw_0=6).item() == 2j
    assert (dataset.z * dataset.hz * dataset.raw).dims == ("x", "raw_0")
    assert dataset.raw_0.attrs == {"units": "Hz"}


def test_each_row_keeps_its_own_axis_if_that_changes_or_is_unknown():
    first = array_reading("a/b/s21", [1.0, 2.0], "V", array_reading("a/b/hz", [5.0, 6.0], "Hz"))
    moved = replace(first, axis=array_reading("a/b/hz", [7.0, 8.0], "Hz"))
    rows = [{"s": each} for each in (first, first, moved, replace(first, axis=None), moved)]

    expected = [[5, 6], [5, 6], [7, 8], [np.nan] * 2, [7, 8]]
    np.testing.assert_equal(table(*rows).to_xarray().s["s.x_axis"].values, expected)


def test_journal_can_name_only_classes_of_the_package():
    with pytest.raises(TypeError, match="which this runtime lacks"):
        _client_results.decode({"class": ["subprocess", "Popen"], "fields": {}}, Via())


def test_completion_offers_one_name_for_each_thing():
    lab = labkeeper.Lab("lab-a:7600")
    offered = {*dir(lab), *dir(labkeeper.program), *dir(lab.ramp("a/b/c"))}
    assert offered >= {"call", "stop_restore", "Actor", "Procedure", "pause"}
    assert not offered & {"run", "cancel_restore", "Computed", "Program", "hold"}
    assert "run_action" not in dir(Cooldown())
