"""The rules for names, terminals and leading minus signs, on the command line's examples."""

import ast
import json
import subprocess
import sys
from pathlib import Path

import pytest

import labkeeper
from labkeeper._dev.__main__ import split_by_file
from labkeeper._formats._foreign_name import name_from_text
from labkeeper._formats._output import printable, printable_lines
from labkeeper.driver.__main__ import _parser
from labkeeper.driver._wrap._source import _tag_name

EXAMPLES = json.loads((Path(__file__).parents[2] / "tests/foreign_text.json").read_bytes())


@pytest.mark.parametrize(("text", "expected"), EXAMPLES["names"])
def test_names_keep_their_letters(text: str, expected: str) -> None:
    assert name_from_text(text) == expected


def test_wrapped_attribute_in_ascii_keeps_its_name() -> None:
    for attribute in ("R", "V_dc", "ch1__level_"):
        assert _tag_name(attribute) == attribute

    assert _tag_name("kühlwasser") == "kuehlwasser"
    assert _tag_name("図") == "value"


def test_texts_cannot_control_the_terminal() -> None:
    for text, expected in EXAMPLES["one_line"]:
        assert printable(text) == expected
    for text, expected in EXAMPLES["lines"]:
        assert printable_lines(text) == expected


def test_device_cannot_control_the_terminal_of_driver_run(tmp_path: Path) -> None:
    driver = tmp_path / "meter.py"
    driver.write_text(
        "from labkeeper.driver import DeviceError, Driver, tag\n"
        "class Meter(Driver):\n"
        "    @tag()\n"
        "    def level(self) -> float:\n"
        "        raise DeviceError('\\x1b[2Jbusy\\nlevel  4.2')\n"
    )
    command = [sys.executable, "-m", "labkeeper", "driver", "run", driver, "--link", "own"]
    result = subprocess.run(
        [*command, "--count", "1"], capture_output=True, text=True, timeout=60, check=False
    )

    assert r"\u{1b}[2Jbusy\nlevel  4.2" in result.stdout, result


def test_commands_print_only_through_echo() -> None:
    package = Path(labkeeper.__file__).parent
    patterns = (
        "**/__main__.py",
        "_access/*.py",
        "driver/_deployment/*.py",
        "driver/_authoring/*.py",
    )

    for file in (file for pattern in patterns for file in package.glob(pattern)):
        nodes = ast.walk(ast.parse(file.read_bytes()))
        assert not any(isinstance(node, ast.Name) and node.id == "print" for node in nodes), file


@pytest.mark.parametrize("text", EXAMPLES["texts_with_minus"])
def test_text_can_start_with_a_minus(text: str) -> None:
    arguments = _parser().parse_args(["tags", text, "--device", text, "--overwrite"])
    assert (arguments.dir, arguments.device, arguments.overwrite) == (Path(text), text, True)

    assert split_by_file(["a.py", "--device", text, text]) == [["a.py", "--device", text], [text]]


@pytest.mark.parametrize("word", EXAMPLES["mistyped_options"])
def test_mistyped_option_is_a_text_only_after_an_option(word: str) -> None:
    assert _parser().parse_args(["tags", "--device", word]).device == word

    for words in (["--device", "a", word], ["--device", "a", "--overwrite", word]):
        with pytest.raises(SystemExit):
            _parser().parse_args(["tags", *words])
