"""Runs each bundled profile against a model of its instrument. Every check has a device of its own,
and many run on one node at the same time, because they mostly wait.
"""

import math

import pytest
from profiles import SUBJECTS, bench, rules
from profiles.model import Model
from profiles.subject import PROFILES, Case, Subject

CASES = [case for subject in SUBJECTS for case in (*rules.cases(subject), *subject.checks)]
# An unoptimized node polls this many devices in time, on one slow core.
CASES_PER_NODE_MAX = 45
# The tags of the profiles in version 0.4. Sites and programs use these names.
RELEASED_TAGS = {
    "eastron-sdm630": "voltage_1 voltage_2 voltage_3 current_1 current_2 current_3 "
    "power_1 power_2 power_3 power frequency energy_in energy_out",
    "keithley-2400": "voltage current voltage_setpoint current_limit output",
    "korad-ka3005p": "voltage current voltage_setpoint current_limit output",
    "lakeshore-336": "input_a input_b input_c input_d heater_1 heater_2 setpoint_1 setpoint_2 "
    "range_1 range_2",
    "oxford-mercury-ips": "field persistent_field current voltage target_field field_rate "
    "activity switch_heater",
    "pfeiffer-tpg26x": "pressure_1 pressure_2",
    "pfeiffer-tpg300": "pressure_a1 pressure_a2 pressure_b1 pressure_b2",
    "scpi-supply": "voltage current voltage_setpoint current_limit output",
    "sim-chiller": "outlet_temperature return_temperature flow pressure serial_number "
    "temperature_setpoint run low_flow",
}
MODELLED = [subject for subject in SUBJECTS if issubclass(subject.model, Model)]


def test_every_profile_has_a_model() -> None:
    bundled = {path.stem for path in PROFILES.iterdir()}
    checked = {subject.profile for subject in SUBJECTS if subject.checks}
    assert bundled == checked, "each profile needs a model and checks in tests/conformance/profiles"


@pytest.mark.parametrize("subject", MODELLED, ids=lambda subject: subject.profile)
def test_checks_cover_every_tag(subject: Subject) -> None:
    tags = subject.keys["tags"]
    readable = {name for name, keys in tags.items() if keys.get("access") != "w"}
    setpoints = {name for name, keys in tags.items() if "access" in keys and "action" not in keys}
    # Such a tag takes only its safe value, so the profile's own checks cover it.
    setpoints -= {name for name in setpoints if tags[name].get("limits") == {"min": 0, "max": 0}}

    assert set(subject.readings) == readable
    assert {setpoint.tag for setpoint in subject.setpoints} == setpoints
    assert bool(subject.safe) == bool(setpoints), "an instrument with outputs needs a safe state"


@pytest.mark.parametrize("subject", MODELLED, ids=lambda subject: subject.profile)
def test_profile_names_its_sources(subject: Subject) -> None:
    _, tested, sources, *_ = subject.text.splitlines()
    assert tested.startswith(("# Tried", "# Not tried on a real instrument"))
    assert sources.startswith("# Sources: ")


@pytest.mark.parametrize("subject", MODELLED, ids=lambda subject: subject.profile)
def test_own_ramp_may_take_days(subject: Subject) -> None:
    for name, keys in subject.keys["tags"].items():
        if "done" in keys:
            assert keys["verify"]["timeout"] == "7d", name


def test_each_setpoint_can_be_read_back() -> None:
    for subject in SUBJECTS:
        for name, keys in subject.keys["tags"].items():
            assert keys.get("access") != "w" or "action" in keys, f"{subject.profile}: {name}"


def test_released_tags_keep_their_names() -> None:
    tags = {subject.profile: set(subject.keys["tags"]) for subject in SUBJECTS}
    for profile, released in RELEASED_TAGS.items():
        assert set(released.split()) <= tags[profile], profile


@pytest.fixture(scope="module")
def failures(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> dict[str, str]:
    """Runs the cases that were selected."""
    items = [item for item in request.session.items if "failures" in item.fixturenames]
    selected = [item.callspec.params["case"] for item in items]
    rounds = math.ceil(len(selected) / CASES_PER_NODE_MAX)

    results = {}
    for number in range(rounds):
        results |= bench.run(selected[number::rounds], tmp_path_factory.mktemp("profiles"))

    return results


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.name)
def test_profile(failures: dict[str, str], case: Case) -> None:
    if failures[case.name]:
        pytest.fail(failures[case.name], pytrace=False)
