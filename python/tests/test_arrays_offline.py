"""Array tags without a node: annotations, the bench, binary blocks and the Parquet recorder."""

import dataclasses
import random
import subprocess
import sys
from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow.parquet as pq
import pytest
from array_readings import reading
from numpy.typing import NDArray

import labkeeper
from labkeeper._rpc._wire import pb
from labkeeper.driver import DeviceError, Link, tag
from labkeeper.driver._authoring import _check
from labkeeper.driver._declarations._array import element_of, from_parts, to_parts
from labkeeper.driver._site_file import tags
from labkeeper.driver.bench import Bench
from labkeeper.recording import ArrayRecorder

SCOPE = """
import numpy as np
from numpy.typing import NDArray
from labkeeper.driver import Driver, Twin, tag

class FakeScope(Twin):
    def answer(self, sent: bytes) -> bytes:
        return b":CURVE #16\\x00\\n\\n\\n\\xff\\xff\\n"

class Scope(Driver):
    twin = FakeScope

    @tag(unit="s")
    def times(self) -> list[float]:
        return [0.0, 0.1, 0.2]

    @tag(x="times", poll=None, record="on_request")
    def trace(self) -> NDArray[np.int16]:
        return np.frombuffer(self.link.ask_block("CURV?"), ">i2")

    @tag(x="times")
    def image(self) -> np.ndarray:
        return np.arange(600_000, dtype="u4").reshape(1000, 600).T
"""


def round_trip(value, element=""):
    return from_parts(
        [pb.FromDriver(array_part=part).array_part for part in to_parts("trace", value, element)],
        as_lists=False,
    )


def test_annotation_gives_the_element_type():
    hints = [
        NDArray[np.uint16],
        np.ndarray[Any, np.dtype[np.float32]],
        NDArray[np.bool_],
        list[list[int]],
        Sequence[float],
    ]
    assert [element_of(hint) for hint in hints] == ["u16", "f32", "u8", "i64", "f64"]
    assert [element_of(hint) for hint in (np.ndarray, NDArray[Any], NDArray[np.floating])] == [
        "",
        "",
        "",
    ]
    assert [element_of(hint) for hint in (float, list, list[str], np.float64, None)] == [None] * 5


def test_value_is_converted_only_if_its_numbers_stay_the_same():
    assert round_trip(np.array([1.0, 2.0]), "u16").dtype == np.uint16
    assert round_trip([np.array([1, 2]), (3, 4)]).tolist() == [[1.0, 2.0], [3.0, 4.0]]
    assert round_trip([], "i64").shape == (0,)
    misfits = [
        np.array([0.5]),
        np.array([-1]),
        np.array([1j]),
        np.float64(1),
        np.zeros([1] * 5),
        [70_000],
        [[1], [1, 2]],
        "12",
        3,
    ]
    for value in misfits:
        with pytest.raises(TypeError, match="trace is declared as an array of u16"):
            round_trip(value, "u16")
    with pytest.raises(DeviceError, match="limit of 32 MiB"):
        round_trip(np.zeros((32 << 20) + 1, "u1"))


def test_array_tag_has_no_setter():
    @tag
    def trace(self) -> list[float]: ...

    with pytest.raises(TypeError, match="read-only"):
        trace.write(lambda self, value: None)


def test_driver_tools_handle_arrays(tmp_path, capsys):
    (tmp_path / "scope.py").write_text(SCOPE)
    (tmp_path / "pyproject.toml").write_text('[project]\nname = "scope"\nversion = "1"\n')
    with Bench(tmp_path, timeout=30) as bench:
        assert tags(bench.cls) == {
            "times": {"type": "array(f64)", "unit": "s"},
            "trace": {"type": "array(i16)", "x": "times", "poll": False},
            "image": {"type": "array", "x": "times"},
        }
        assert bench.read("times") == [0.0, 0.1, 0.2]
        assert bench.read("trace").tolist() == [10, 2570, -1]
        assert np.array_equal(bench.read("image"), np.arange(600_000).reshape(1000, 600).T)
        _check.watch(bench, 1)
        assert "trace  int16[3] from -1 to 2570 (read once)" in capsys.readouterr().out
        checks = dict(_check._list_checks(bench, may_write=False, is_own=False))
        assert checks["read trace"]().startswith("int16[3]")
        assert checks["x of trace"]() == "times has the same 3 points"
        with pytest.raises(_check.CheckFailed, match="image has 1000 points, but times has 3"):
            checks["x of image"]()


class Scripted(Link):
    def __init__(self, *pieces):
        super().__init__()
        self.pieces = list(pieces)

    def _send(self, data, *, afresh):
        pass

    def _receive(self):
        if not self.pieces:
            raise TimeoutError("no response")
        return self.pieces.pop(0)


def test_block_is_read_in_pieces_of_any_size_and_a_damaged_one_is_an_expected_error():
    rng = random.Random(1)
    for _ in range(300):
        data, digits = bytes(rng.choices(b"\n#019\xff", k=rng.randrange(30))), rng.randint(2, 9)
        response = (
            rng.choice([b"", b":CURVE "])
            + f"#{digits}{len(data):0{digits}}".encode()
            + data
            + b"\r\n"
        )
        size = rng.randint(1, 9)
        link = Scripted(
            *(response[at : at + size] for at in range(0, len(response), size)), b"next\n"
        )
        assert (link.ask_block("CURV?"), link.line()) == (data, "next"), response
        with pytest.raises(OSError):
            Scripted(response[: rng.randrange(len(response))]).ask_block("CURV?")
    assert Scripted(b"#12ab").ask_block("CURV?", terminated=False) == b"ab"
    for response, expected in [
        (b"1,2\n", "not a binary block"),
        (b"#0ab\n", "definite-length"),
        (b"#9999999999", "at most 32 MiB"),
        (b"#14ab", "only 2 of 4 bytes"),
        (b"#12abcd\n", "followed by 'cd'"),
        (b"#12ab", "pass terminated=False"),
    ]:
        with pytest.raises(OSError, match=expected):
            Scripted(response).ask_block("CURV?")


def test_reading_with_an_array_can_be_printed_and_compared():
    assert str(reading(np.zeros((2, 3), "u2"))) == "a/b/c = uint16[2x3] V"
    assert (
        reading(np.arange(3))
        == reading(np.arange(3))
        != reading(np.arange(1, 4))
        != reading("i64[3] crc 0")
    )
    with pytest.raises(TypeError, match="only a summary"):
        reading("i64[3] crc 0").to_numpy()


def test_recorder_accepts_scalar_readings(tmp_path):
    kelvin = dataclasses.replace(reading(4), is_array=False, tag="a/b/kelvin")
    with ArrayRecorder(tmp_path) as recorder:
        recorder.add(kelvin)
        recorder.add(dataclasses.replace(kelvin, tag="a/b/mode", value="cold"))
        recorder.add(reading(np.zeros(2)), kelvin=kelvin)
    assert pq.read_table(tmp_path / "a/b/kelvin", columns=["shape", "values"]).to_pylist() == [
        {"shape": [], "values": [4.0]}
    ]
    assert pq.read_table(tmp_path / "a/b/mode")["values"].to_pylist() == [["cold"]]
    assert pq.read_table(tmp_path / "a/b/c")["kelvin"].to_pylist() == [4.0]


def test_recorder_writes_list_columns_and_refuses_bad_rows_at_once(tmp_path):
    with ArrayRecorder(tmp_path, rows_per_file=2) as recorder:
        for second in (0, 0, 1, 2):
            recorder.add(
                reading(np.full((2, 2), second, "u2"), second), kelvin=np.float64(4 + second)
            )
        assert pq.read_table(tmp_path).num_rows == 2
        with pytest.raises(labkeeper.BadQuality):
            recorder.add(reading(None, 3, "bad:timeout"))
        with pytest.raises(TypeError, match="the column kelvin"):
            recorder.add(reading(np.zeros(1), 3), kelvin=reading(4.2))
        with pytest.raises(ValueError, match="the column time"):
            recorder.add(reading(np.zeros(1), 3), time=1)
    table = pq.read_table(tmp_path / "a/b/c")
    assert str(table.schema.field("values").type.value_type) == "uint16"
    assert table.select(["values", "shape", "kelvin", "x"]).to_pylist() == [
        {"values": [second] * 4, "shape": [2, 2], "kelvin": 4.0 + second, "x": "a/b/x"}
        for second in range(3)
    ]


@pytest.mark.filterwarnings("error")
def test_recorder_gives_whole_and_fractional_numbers_one_column_type(tmp_path):
    for second, volts in enumerate([0, 0.5, np.int8(1), np.float32(1.5)]):
        ArrayRecorder(tmp_path).add(
            reading(np.zeros(1), second), volts=volts, cold=True, nanoseconds=2**60 + 1
        )
    table = pq.read_table(tmp_path)
    assert table["volts"].to_pylist() == [0, 0.5, 1, 1.5]
    assert table["cold"][0].as_py() is True and table["nanoseconds"][0].as_py() == 2**60 + 1


@pytest.mark.parametrize(
    ("element", "columns", "changed"),
    [
        ("f4", {"volts": 1}, "values"),
        ("u2", {"volts": "off"}, "volts"),
        ("u2", {"volts": 1, "note": ""}, "note"),
    ],
)
def test_recorder_warns_about_a_file_whose_columns_differ_from_the_first_file(
    tmp_path, element, columns, changed
):
    ArrayRecorder(tmp_path).add(reading(np.zeros(1, "u2"), 0), volts=1)
    with pytest.warns(UserWarning, match=f"differ in these columns: {changed}\\. .*union_by_name"):
        ArrayRecorder(tmp_path).add(reading(np.zeros(1, element), 1), **columns)
    assert len(list(tmp_path.rglob("*.parquet"))) == 2


def test_recorder_that_is_killed_while_writing_leaves_only_whole_files(tmp_path):
    script = f"""
import os, numpy, labkeeper, datetime
from labkeeper.recording import ArrayRecorder, pyarrow
def add(n):
    time = datetime.datetime.now(datetime.UTC)
    recorder.add(labkeeper.Reading("a/b/c", numpy.full(3, n), "", "good", time, "", None, "", "", "read", None, "", {{}}, None))
recorder = ArrayRecorder({str(tmp_path)!r})
add(1)
pyarrow.parquet.write_table = lambda table, file, **_: (file.write(b"PAR1"), file.flush(), os.kill(os.getpid(), 9))
add(2)
"""  # noqa: E501
    assert subprocess.run([sys.executable, "-c", script]).returncode == -9
    assert len(list((tmp_path / "a/b/c").iterdir())) == 2
    assert pq.read_table(tmp_path)["values"].to_pylist() == [[1, 1, 1]]


def test_missing_numpy_is_explained(monkeypatch):
    monkeypatch.setitem(sys.modules, "numpy", None)
    with pytest.raises(ModuleNotFoundError, match=r"labkeeper\[numpy\]"):
        labkeeper.Lab("127.0.0.1:1").array("a/b/c")
