"""Readings and tables as values, without a site: comparison, formatting, HTML and wide tables."""

import pickle
import random
from dataclasses import replace
from datetime import UTC, datetime

import numpy as np
import pandas as pd
import pint
import pytest
from scripted_nodes import TAG, history_response

import labkeeper
from labkeeper._programs._results import decode_result, encode_result
from labkeeper.types import AlarmTable

GOOD, BAD = 1, 6


def reading(value, type="f64", **more):
    plain = labkeeper.Reading(
        "s/d/t", value, "V", "good", None, "lab-a", None, "", type, "read", None, "", {}, None
    )
    return replace(plain, **more)


def test_reading_equals_its_plain_value():
    mode = reading(1, "u16", labels={0: "idle", 1: "busy"})
    for one, same, other in (
        (reading(False, "bool"), False, True),
        (reading(4, "u16"), 4.0, 5),
        (reading(4.5), np.float32(4.5), np.int64(4)),
        (reading(float(np.float32(0.1)), "f32"), 0.1, 0.1001),
        (reading(0.1, "f32"), 0.1, 1e300),
        (reading(0.30000000000000004), pytest.approx(0.3), 0.3),
        (reading("SN 7", "string(16)"), "SN 7", "SN 8"),
        (mode, "busy", "idle"),
        (mode, 1, None),
    ):
        assert one == same and not one != same and one != other and not one == other, one  # noqa: SIM201, SIM202
    assert 4 == reading(4) and np.float64(4) == reading(4) and reading(4) in {3, 4}  # noqa: SIM300


def test_comparison_that_has_no_right_result_raises():
    for one, other, error, pattern in (
        (reading(4, quality="bad:timeout"), 4, labkeeper.BadQuality, "bad:timeout"),
        (reading(4), "4", TypeError, "type f64"),
        (reading("4", "string(16)"), 4, TypeError, "type string"),
        (reading(1, labels={1: "busy"}), "bsuy", TypeError, "its labels are 'busy'"),
        (reading("u16[3]", is_array=True), np.zeros(3), TypeError, "only a summary"),
        (reading(4), pint.Quantity(4, "V"), TypeError, "convert it to V"),
    ):
        with pytest.raises(error, match=pattern):
            print(one == other)


def test_reading_is_its_value_in_comparisons_arithmetic_and_numpy():
    four, six, trace = reading(4.0), reading(6, "u16"), reading(np.arange(3.0), is_array=True)
    assert (
        four > 3
        and 3 < four <= 4
        and not four >= six
        and max(four, six) is six
        and reading(float(np.float32(0.1)), "f32") <= 0.1
    )
    results = [
        four * 2,
        10 - four,
        six / four,
        six // 4,
        six % 4,
        2**six,
        -four,
        abs(reading(-1)),
        round(reading(1.26), 1),
        sum([four, six]),
    ]
    assert results == [8, 6, 1.5, 1, 2, 64, -4, 1, 1.3, 10] and {
        type(result) for result in results
    } == {int, float}
    assert (np.mean([four, six]), np.sqrt(four), np.float64(3) < four, np.mean(trace)) == (
        5,
        2,
        True,
        1,
    )
    assert (np.array([four, six]).dtype, list(np.ones(2) * four), list(trace * four + 1)) == (
        float,
        [4, 4],
        [1, 5, 9],
    )
    assert four * reading(2.0, unit="A") == 8 and four * pint.Quantity(1, "V") == pint.Quantity(
        4, "V"
    )
    assert np.float64(0.1) == reading(float(np.float32(0.1)), "f32") and list(
        np.array([4, 5]) == four
    ) == [True, False]
    metadata = {
        name: value
        for name, value in vars(four).items()
        if name not in ("tag", "value", "quality", "time", "unsettled", "axis")
    }
    assert (
        np.mean(
            labkeeper.Readings(
                {f"s/d/t{n}": (1, n, 4, GOOD, None) for n in (1, 2)},
                {"s/d/t1": metadata, "s/d/t2": metadata},
            )
        )
        == 1.5
    )


def test_calculation_that_has_no_right_result_raises():
    uses = (
        lambda r: r > 3,
        lambda r: 1 + r,
        abs,
        round,
        np.sqrt,
        np.mean,
        lambda r: np.mean([1, r]),
        lambda r: np.ones(2) * r,
    )
    for use in uses:
        with pytest.raises(labkeeper.BadQuality, match="bad:timeout"):
            use(reading(4.0, quality="bad:timeout"))
        with pytest.raises(TypeError):
            use(reading("4", "string(16)"))
    for use in (np.add, min, lambda one, other: one - other):
        with pytest.raises(TypeError, match="is in mV"):
            use(reading(4.0), reading(4.0, unit="mV"))


def test_containers_keep_bad_readings_and_texts():
    readings = [reading(4.0, quality="bad:timeout"), reading("SN 7", "string(16)")]
    for kept in (
        np.array(readings, object),
        pd.Series(readings),
        pd.DataFrame({"r": readings}).r,
        pd.DataFrame([{"r": r} for r in readings]).r,
    ):
        assert [one.quality for one in kept] == ["bad:timeout", "good"]


def test_step_result_keeps_readings():
    mode = reading(1, "u16", labels={1: "busy"}, time=datetime(2026, 1, 2, 3, 4, 5, 6, UTC))
    result = {
        "mode": mode,
        "more": [
            reading(np.arange(3, dtype="u2"), is_array=True),
            reading(None, quality="bad:timeout", why="silent"),
        ],
    }
    assert decode_result(encode_result(result)) == result


def test_two_readings_are_compared_by_all_fields():
    bad = reading(4, quality="bad:timeout")
    assert len({bad, pickle.loads(pickle.dumps(bad)), reading(4), reading(4, tag="s/d/u")}) == 3


def test_format_applies_to_the_value():
    assert (f"{reading(1.234):.2f}", f"{reading(255):#x}", f"{reading(1.5)}") == (
        "1.23",
        "0xff",
        "s/d/t = 1.5 V",
    )
    with pytest.raises(labkeeper.BadQuality):
        format(reading(1.0, quality="bad:timeout"), ".2f")


def test_html_escapes_text_from_devices_and_users():
    text = "<img src=x>"
    one = reading(text, unit=text, why=text)
    alarm = labkeeper.Alarm(
        "s/d/t/a", "unacknowledged", "high", 1, True, False, "", None, text, "", text, text, None
    )
    metadata = {
        name: value
        for name, value in vars(one).items()
        if name not in ("tag", "value", "quality", "time", "unsettled", "axis")
    }
    many = labkeeper.Readings(
        {f"s/d/t{n}": (1, 0, 5, 1, text) for n in range(99)},
        {f"s/d/t{n}": metadata for n in range(99)},
    )
    for shown in (one, many, alarm, AlarmTable([alarm]), history((0, 9), run([1], [1], unit=text))):
        html = shown._repr_html_()
        assert "&lt;img src=x&gt;" in html and "<img" not in html
    assert many._repr_html_().count("<tr>") == 61 and "the first 60 of 99" in many._repr_html_()


def run(times, values, qualities=None, gaps=(), **more):
    gaps = [{"from_unix_ms": start, "to_unix_ms": end} for start, end in gaps]
    return history_response(
        times, values, qualities or [GOOD] * len(times), gaps=gaps, **more
    ).tags[0]


def history(span_ms, *runs, **options):
    return pickle.loads(pickle.dumps(labkeeper.History(runs, span_ms=span_ms, **options)))


def test_wide_has_means_only_if_the_query_asked_for_points():
    rollups = run([0, 2], [2, 1])
    rollups.interval_ms = 2
    rollups.min, rollups.max = np.array([2.0, 0.0]).tobytes(), np.array([2.0, 2.0]).tobytes()

    with pytest.warns(UserWarning, match="samples of 1 hours have expired") as caught:
        frame = history((0, 4), rollups).wide("1ms")
    assert list(frame[TAG].fillna(-1)) == [2, 2, -1, -1]
    assert caught[0].filename == __file__

    assert list(history((0, 4), rollups, has_points=True).wide("1ms")[TAG]) == [2, 2, 1, 1]


def test_wide_holds_values_but_not_across_gaps_or_bad_samples():
    for seed in range(100):
        rng = random.Random(seed)
        times, edges = (
            sorted(rng.sample(range(-5, 60), rng.randrange(12))),
            sorted(rng.sample(range(60), 2 * rng.randrange(3))),
        )
        qualities, gaps = (
            [rng.choice([GOOD, GOOD, BAD]) for _ in times],
            list(zip(edges[::2], edges[1::2], strict=True)),
        )
        cut, every = rng.randint(0, len(times)), rng.randint(1, 4)
        runs = (
            run(times[:cut], times[:cut], qualities[:cut], gaps),
            run(times[cut:], times[cut:], qualities[cut:]),
        )
        frame = history((1, 60), *runs).wide(f"{every}ms")
        assert list(frame.index.as_unit("ms").astype("int64")) == list(range(every, 60, every)), (
            seed
        )
        for row, cell in zip(frame.index.as_unit("ms").astype("int64"), frame[TAG], strict=True):
            last = max((time for time in times if time <= row), default=None)
            is_good = last is not None and qualities[times.index(last)] == GOOD
            is_held = is_good and not any(a <= row and last < b and last != row for a, b in gaps)
            assert cell == last if is_held else np.isnan(cell), (seed, row)


def test_wide_has_a_column_for_each_tag_with_its_text_and_unit():
    note = run([0, 2], [np.nan] * 2, [GOOD, BAD], text={0: "a", 1: "a"})
    note.tag = "s/d/note"
    frame = history((0, 3), run([1], [5], unit="K"), note).wide("1ms")
    assert frame.fillna({TAG: -1, note.tag: "-"}).to_dict("list") == {
        TAG: [-1, 5, 5],
        note.tag: ["a", "a", "-"],
    }
    assert (frame.attrs["units"][TAG], str(frame.index.tz)) == ("K", "UTC") and history(
        (0, 3)
    ).wide(1).shape == (1, 0)
    for past, every, pattern in (
        (
            history((0, 3), run([1], [5], unit="K"), run([2], [5], unit="mK")),
            1,
            "changed from 'K' to 'mK'",
        ),
        (history((0, 10**12), note), "1ms", "choose a longer interval"),
        (history((0, 3), note), 0, "at least one"),
    ):
        with pytest.raises(ValueError, match=pattern):
            past.wide(every)
