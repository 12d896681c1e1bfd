"""Readings and tables as values, without a site: comparison, formatting, HTML and wide tables."""

import pickle
from dataclasses import replace

import numpy as np
import pint
import pytest

import labkeeper


def reading(value, type="f64", **more):
    plain = labkeeper.Reading("s/d/t", value, "V", "good", None, "lab-a", None, "", type, "read", None, "", {}, None)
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
        (reading(4), pint.Quantity(4, "V"), TypeError, "convert it to V"),
    ):
        with pytest.raises(error, match=pattern):
            print(one == other)


def test_two_readings_are_compared_by_all_fields():
    bad = reading(4, quality="bad:timeout")
    assert len({bad, pickle.loads(pickle.dumps(bad)), reading(4), reading(4, tag="s/d/u")}) == 3


def test_format_applies_to_the_value():
    assert (f"{reading(1.234):.2f}", f"{reading(255):#x}", f"{reading(1.5)}") == ("1.23", "0xff", "s/d/t = 1.5 V")
    with pytest.raises(labkeeper.BadQuality):
        format(reading(1.0, quality="bad:timeout"), ".2f")
