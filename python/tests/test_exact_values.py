"""On each path into the site, a value keeps its meaning or is refused."""

import enum

import numpy as np
import pint
import pytest
from program_trials import resumed
from sample_programs import program

from labkeeper._formats._json import encode
from labkeeper._programs._results import decode_result, encode_result
from labkeeper._records._row_buffer import RowBuffer, to_cells
from labkeeper._records._run_table import RunData
from labkeeper._records._runs import parameters_to_wire
from labkeeper._rpc._wire import pb
from labkeeper.driver import Pushed
from labkeeper.driver._declarations._array import from_parts, to_parts

DURATION, TIME = np.timedelta64(3, "ns"), np.datetime64("2026-01-01", "ns")
MASKED = np.ma.array([1, 2], mask=[False, True])
# A float cannot hold this count of nanoseconds.
NANOSECONDS = 2**60 + 1


class Mode(str, enum.Enum):  # noqa: UP042
    FAST = "fast"


def array(value, element, unit=""):
    parts = [
        pb.FromDriver(array_part=each).array_part for each in to_parts("a", value, element, unit)
    ]
    return from_parts(parts, as_lists=True)


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (float, np.complex128(3 + 4j)),
        (float, np.complex64(3 + 4j)),
        (float, np.array(3 + 4j)),
        (float, DURATION),
        (float, TIME),
        (float, 10**400),
        (int, np.float64(1.5)),
        (int, DURATION),
        (int, 2**64),
        (bool, 2),
    ],
)
def test_getter_and_push_refuse_a_value_that_would_change(kind, value):
    with pytest.raises(TypeError, match=f"declared as {kind.__name__}"):
        Pushed(kind).plain(value)
    with pytest.raises(TypeError):
        Pushed(kind)._column([value])
    with pytest.raises(TypeError):
        Pushed(kind)._column(np.array([value]))


@pytest.mark.parametrize(
    ("kind", "value", "stored"),
    [
        (float, np.float32(0.5), 0.5),
        (int, np.uint64(2**63), 2**63),
        (int, 3.0, 3),
        (bool, np.True_, True),
        (bool, np.ma.masked, None),
        (int, np.ma.masked, None),
        (str, Mode.FAST, "fast"),
    ],
)
def test_getter_and_push_keep_a_value(kind, value, stored):
    plain = Pushed(kind).plain(value)
    assert (plain, type(plain)) == (stored, type(stored))


@pytest.mark.parametrize(
    ("value", "element"),
    [
        ([np.complex128(3 + 4j)], "f64"),
        ([np.array([3 + 4j])], "f64"),
        ([DURATION], "f64"),
        ({1.0: 2.0}, "f64"),
        (MASKED, "i64"),
        (np.array([1e300]), "f32"),
        ([1e300], "f32"),
        (np.array([1.5]), "i64"),
        (pint.Quantity(np.ones(1), "s"), "f64"),
    ],
)
def test_array_tag_refuses_elements_that_would_change(value, element):
    with pytest.raises(TypeError, match="does not fit"):
        array(value, element, "V")


def test_array_tag_keeps_masks_and_units():
    np.testing.assert_array_equal(array(MASKED, "f64"), [1, np.nan])
    assert array(pint.Quantity(np.array([500.0]), "mV"), "f64", "V") == [0.5]
    assert array(np.array([np.inf, 0.5]), "f32") == [np.inf, 0.5]


@pytest.mark.parametrize("value", [np.complex128(1j), DURATION, TIME, np.ma.masked])
def test_parameter_or_setpoint_is_refused(value):
    with pytest.raises((TypeError, ValueError), match="the parameter delay"):
        parameters_to_wire({"delay": value})


@pytest.mark.parametrize("value", [DURATION, np.array([TIME])])
def test_argument_or_result_is_refused(value):
    with pytest.raises(TypeError):
        encode(value, "its result")
    with pytest.raises(TypeError):
        encode_result(value)


@pytest.mark.parametrize(
    "value",
    [
        DURATION,
        [DURATION],
        [NANOSECONDS],
        [[NANOSECONDS]],
        np.ma.array([NANOSECONDS, 0], mask=[False, True]),
    ],
)
def test_row_refuses_a_value_that_would_change(value):
    with pytest.raises((TypeError, ValueError), match=r"^x: "):
        to_cells({"x": value}, 0)


def test_row_keeps_the_nanoseconds_of_a_time():
    cell = to_cells({"x": TIME + DURATION}, 0)["x"]
    assert int.from_bytes(cell[3], "little") == TIME.astype(int) + 3


def test_column_of_floats_refuses_an_integer_that_it_would_round():
    rows = RowBuffer()
    rows.add(to_cells({"x": 0.5}, 0))
    with pytest.raises(ValueError, match=r"^x: "):
        rows.add(to_cells({"x": NANOSECONDS}, 0))
    assert rows.row_count == 1


def test_column_of_integers_refuses_a_float_that_would_round_one():
    rows = RowBuffer()
    rows.add(to_cells({"x": NANOSECONDS, "y": 2**60}, 0))
    rows.close_batch()
    with pytest.raises(ValueError, match=f"x holds the integer {NANOSECONDS}"):
        rows.add(to_cells({"x": 0.5}, 0))

    rows.add(to_cells({"y": 0.5}, 0))
    rows.close_batch()
    data = RunData((1, batch.columns) for batch in rows.batches)
    assert (data["x"].tolist()[0], data["y"].tolist()) == (NANOSECONDS, [2**60, 0.5])
    assert np.isnan(data["x"][1])


def test_padded_array_keeps_its_integers():
    rows = RowBuffer()
    for length in (1, 2):
        rows.add(to_cells({"x": np.full(length, NANOSECONDS)}, 0))
    rows.close_batch()
    dataset = RunData([(2, rows.batches[0].columns)]).to_xarray()
    assert dataset.x.values.tolist()[1] == [NANOSECONDS] * 2


def test_resumed_run_refuses_a_float_that_would_round_a_stored_integer():
    def run(self, lab):
        self.record(x=NANOSECONDS)
        self.sleep("1h")
        self.record(x=0.5)

    report = resumed(program(run), "middle of")
    assert (report.state, report.rows) == ("failed", [{"x": NANOSECONDS}])
    assert "x holds the integer" in report.message


def test_complex_number_is_kept_by_a_step_and_a_row_but_refused_by_an_action():
    assert decode_result(encode_result(np.complex128(2 + 1j))) == 2 + 1j
    with pytest.raises(TypeError):
        encode(np.complex128(1j), "its result")

    buffer = RowBuffer()
    row = {"z": np.complex64(complex(1, np.inf)), "trace": np.ma.array([1j, 2j], mask=[0, 1])}
    buffer.add(to_cells(row, 0))
    buffer.close_batch()
    data = RunData([(1, buffer.batches[0].columns)])
    assert data["z"].tolist() == [complex(1, np.inf)]
    np.testing.assert_equal(data["trace"], [[1j, complex(np.nan, np.nan)]])
