"""The JSON Schema of site.toml, checked with a third-party validator against the repository's site
files and against `site check`.
"""

import json
import re
import subprocess
import tomllib

import pytest
from harness import PROGRAM, ROOT
from jsonschema import Draft7Validator

SITE = '[site]\nname = "Lab"\n[segments.a]\n'
MODBUS = SITE + '[devices.d]\nsegment = "a"\ndriver = "modbus-tcp"\naddress = "plc:502"\n'
TAG = MODBUS + '[devices.d.tags.t]\nregister = "input:0"\ntype = "f32"\n'
EPICS = MODBUS.replace("modbus-tcp", "epics") + '[devices.d.tags.t]\ntype = "f64"\npv = "T"\n'
ALARM = TAG + '[[devices.d.tags.t.alarms]]\nname = "hot"\npriority = "high"\n'
PROFILE = SITE + (
    '[devices.d]\nsegment = "a"\naddress = "plc:502"\nprofile = "p"\n[profiles.p]\n'
    'driver = "modbus-tcp"\n'
)

# Each case is a valid start, a line that keeps it valid, and a line that does not.
CASES = {
    "no site": ("", '[site]\nname = "Lab"', "[segments.a]"),
    "unknown section": (SITE, "[segments.b]", "[segmnets.b]"),
    "invalid name": (SITE, "[segments.a-1]", '[segments."a 1"]'),
    "misspelled key": (MODBUS, 'poll = "1s"', 'pol = "1s"'),
    "number as a duration": (MODBUS, 'poll = "1m 30s"', "poll = 100"),
    "duration without a unit": (MODBUS, 'poll = "1.5s"', 'poll = "100"'),
    "integer out of range": (MODBUS, "unit_id = 255", "unit_id = 256"),
    "option of another driver": (MODBUS, "modbus.gap = 2", 'line.pause = "1ms"'),
    "unknown driver": (
        MODBUS.replace('driver = "modbus-tcp"\n', ""),
        'driver = "scpi"',
        'driver = "smoke-signals"',
    ),
    "missing address": (MODBUS.replace('address = "plc:502"\n', ""), 'address = "plc:502"', ""),
    "unknown keyword": (TAG, 'word_order = "little"', 'word_order = "middle"'),
    "unknown type": (TAG.replace('type = "f32"\n', ""), 'type = "string(8)"', 'type = "float"'),
    "invalid register": (
        TAG.replace('register = "input:0"\n', ""),
        'register = "input:0x10"',
        'register = "40001"',
    ),
    "incomplete table": (TAG, "valid = { min = 0, max = 1 }", "valid = { min = 0 }"),
    "source of another driver": (TAG, 'unit = "K"', 'topic = "t"'),
    "variable of another server": (EPICS, "monitor = true", 'node = "ns=2;i=7"'),
    "key of another alarm type": (ALARM, 'type = "hi"\nlimit = 1', 'type = "changed"\nlimit = 1'),
    "alarm without its limit": (ALARM, 'type = "stale"\nafter = "9s"', 'type = "stale"'),
    "misspelled key in a profile": (PROFILE, 'timeout = "2s"', 'timeuot = "2s"'),
    "literal password": (
        SITE + '[sinks.s]\nnats = "nats://u@h"\n',
        'password = { secret = "p" }',
        'password = "p"',
    ),
}


@pytest.fixture(scope="module")
def schema():
    return json.loads(
        subprocess.run([PROGRAM, "site", "schema"], check=True, capture_output=True).stdout
    )


def site_files():
    """Returns every site file of the repository, except the test cases that are invalid on
    purpose.
    """
    listed = subprocess.run(
        ["git", "ls-files", "*.toml"], cwd=ROOT, check=True, capture_output=True, text=True
    ).stdout.split()
    paths = [ROOT / path for path in listed if "/site_files/" not in path or "/good-" in path]
    return [
        path
        for path in paths
        if re.search(r"^\[(site\]|profiles\.)", path.read_text(), re.MULTILINE)
    ]


def test_schema_is_valid(schema):
    Draft7Validator.check_schema(schema)


def test_every_site_file_and_profile_is_accepted(schema):
    paths = site_files()
    assert {ROOT / "deploy/example/site.toml", ROOT / "deploy/profiles/lakeshore-336.toml"} <= set(
        paths
    )
    for path in paths:
        # A profile is part of a site file.
        document = {"site": {"name": "Lab"}} | tomllib.loads(path.read_text())
        assert [error.json_path for error in Draft7Validator(schema).iter_errors(document)] == [], (
            path
        )


@pytest.mark.parametrize("case", CASES)
def test_schema_agrees_with_site_check(schema, case, tmp_path):
    start, right, wrong = CASES[case]
    for text, is_valid in [(start + right, True), (start + wrong, False)]:
        (tmp_path / "site.toml").write_text(text)
        checked = subprocess.run(
            [PROGRAM, "site", "check", tmp_path / "site.toml"],
            check=False,
            capture_output=True,
            text=True,
        )
        assert (checked.returncode == 0) == is_valid, checked.stderr
        assert Draft7Validator(schema).is_valid(tomllib.loads(text)) == is_valid, text


@pytest.mark.parametrize(
    "text", [TAG + "rmap = 5", ALARM + 'type = "hi"\nlimit = 1\npriorty = "low"']
)
def test_a_mistake_in_a_device_gives_one_error_that_names_its_key(schema, text):
    [error] = Draft7Validator(schema).iter_errors(tomllib.loads(text))
    assert error.validator == "additionalProperties"
    assert text.rpartition("\n")[2].partition(" ")[0] in error.message


def test_a_form_can_be_built_for_each_driver(schema):
    modbus, secop = (
        schema["definitions"][f"device-{driver}"]["properties"]
        for driver in ["modbus-tcp", "secop"]
    )
    assert "equipment_id" in secop and "equipment_id" not in modbus
    assert all(key["description"] for key in modbus.values())
    assert (
        modbus["poll"]["default"],
        modbus["poll"]["x-minimum-ms"],
        modbus["unit_id"]["maximum"],
    ) == ("500ms", 10, 255)
    assert modbus["tags"]["additionalProperties"]["properties"]["access"]["enum"] == [
        "r",
        "rw",
        "w",
    ]
