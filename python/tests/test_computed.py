"""Computed tags on three real nodes. The inputs are in the segments `hall` and `yard`, which have
different owners.
"""

import random
import re
import subprocess
import time
from datetime import UTC, datetime

import pint
import pytest
import unit_cases
from harness import PROGRAM, ROOT, Site, on_free_ports, until

import labkeeper
from labkeeper.testing import _config

INPUTS = """
[site]
name = "Computed"
[segments]
hall.home = "lab-a"
yard.home = "lab-b"
[devices.probe]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "100ms"
simulate = "bank"
tags.hot = { register = "holding:0", type = "u16", access = "rw", unit = "degC", deadband = 100 }
tags.level = { register = "holding:1", type = "u16", access = "rw", unit = "l" }
[devices.heater]
segment = "hall"
driver = "modbus-tcp"
address = "127.0.0.1:1"
simulate = "bank"
tags.power = { register = "holding:0", type = "u16", access = "rw", safe = 0 }
[devices.remote]
segment = "yard"
driver = "modbus-tcp"
address = "127.0.0.1:1"
poll = "100ms"
simulate = "bank"
tags.cold = { register = "holding:0", type = "u16", access = "rw", unit = "degC", deadband = 100 }
tags.slow = { register = "holding:0", type = "u16", unit = "degC", poll = "10min" }
"""
COMPUTED = """
[devices.calc]
segment = "hall"
driver = "computed"
poll = "100ms"
tags.rise = { expr = "hall/probe/hot - yard/remote/cold", unit = "K" }
tags.sqrt_rise = { expr = "sqrt(number(hall/calc/rise, K))", alarms = [{ name = "high", type = "hi", limit = 7, priority = "high" }] }
tags.slow = { expr = "yard/remote/slow", unit = "K" }
tags.filling = { expr = "rate(hall/probe/level, 1 h)", unit = "l/min" }
tags.average = { expr = "mean(hall/probe/level, 1 h)", unit = "l" }
tags.unfilled = { expr = "mean(hall/probe/level, 8 h)", unit = "l" }
tags.uptime = { expr = "integral(1)", unit = "s" }
[interlocks.rise]
stage = "interlock"
require = "hall/calc/sqrt_rise < 100"
tags = ["hall/heater/power"]
max_age = "2s"
"""  # noqa: E501
HOT, COLD, RISE, POWER = "hall/probe/hot", "yard/remote/cold", "hall/calc/rise", "hall/heater/power"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """Starts a site whose level has risen by one litre a second for the last hour, according to its
    history.
    """
    directory = tmp_path_factory.mktemp("computed")
    with Site(directory, on_free_ports(INPUTS)) as site:
        now = time.time()
        rows = (
            f"{datetime.fromtimestamp(now - ago, UTC).isoformat()},hall/probe/level,{3_600 - ago}\n"
            for ago in range(3_600, -1, -2)
        )
        (directory / "level.csv").write_text("time,tag,value\n" + "".join(rows))
        site.cli("history", "import", directory / "level.csv")
        site.cli("set", "hall/probe/level", 3_600, "--wait", "verified")
        site.apply(site.text + COMPUTED)
        yield site


@pytest.fixture
def lab(site):
    with labkeeper.connect(site.endpoints, timeout=60) as lab:
        lab.set(HOT, 29)
        lab.set(COLD, 20)
        wait_for(lab, "hall/calc/sqrt_rise", 3)
        yield lab


def wait_for(lab, tag, value):
    until(
        lambda: (
            (reading := lab.read(tag)).is_good and reading.value == pytest.approx(value, rel=0.1)
        ),
        f"{tag} is {value}",
    )


def test_result_has_history_and_alarms_and_is_bad_where_it_is_undefined(site, lab):
    until(lambda: 9 in lab.history(RISE).to_pandas().value.values, "the result is recorded")
    lab.set(HOT, 90)
    until(lambda: "hall/calc/sqrt_rise/high" in site.cli("alarms"), "the alarm is raised")
    lab.set(HOT, 10)
    until(
        lambda: lab.read("hall/calc/sqrt_rise").quality == "bad:no_value",
        "the root of a negative number is bad",
    )
    explanation = site.cli("why", "hall/calc/sqrt_rise")
    assert "is computed: sqrt(number(hall/calc/rise, K))" in explanation
    assert "its argument is negative" in explanation


def test_why_does_not_advise_write_access_for_a_computed_tag(site, lab):
    explanation = site.cli("why", RISE)
    assert "A computed tag cannot be set. Set one of its inputs" in explanation
    assert 'access = "rw"' not in explanation


def test_measure_reads_the_inputs_first_even_in_another_segment(lab):
    for celsius in (21, 22, 23):
        lab.set(COLD, celsius, wait="written")
        assert lab.measure("hall/calc/slow").value == pytest.approx(celsius + 273.15)


def test_interlock_writes_the_safe_value_when_an_input_goes_silent(site, lab):
    until(lambda: not site.json("why", POWER)["refused"], "the interlock is healthy")
    lab.set(POWER, 5, wait="verified")
    site.fault("probe", "no_answer")
    try:
        until(lambda: lab.read(POWER).value == 0, "the safe value is written")
        assert not lab.read(RISE).is_good
        until(
            lambda: "hall/probe" in site.cli("alarms"),
            "the input's device has a communication alarm",
        )
        assert "hall/calc/comm" not in site.cli("alarms")
    finally:
        site.fault("probe", None)
    until(lambda: lab.read(RISE).is_good, "the tag recovers")


def test_configuration_round_trips_and_an_input_cannot_be_removed(site, tmp_path):
    file = tmp_path / "edited.toml"
    file.write_text(shown := site.cli("site", "show"))
    assert site.json("site", "plan", file)["changes"] == []
    file.write_text(shown.replace("8 h", "9 h"))
    assert "~ devices.calc.tags.unfilled.expr" in site.cli("site", "plan", file)
    file.write_text(shown.replace("tags.cold]", "tags.colder]"))
    line = shown.splitlines().index(f'expr = "{HOT} - {COLD}"') + 1
    with pytest.raises(
        AssertionError,
        match=rf"edited.toml:{line}: devices.calc.tags.rise.expr: there is no tag {COLD}",
    ):
        site.cli("site", "apply", file)


def plan(site, file, formulas):
    """Returns what `site plan` shows for new tags with these expressions and units."""
    tags = "".join(
        f'tags.x{index:03} = {{ expr = "{expr}", unit = "{unit}" }}\n'
        for index, (expr, unit) in enumerate(formulas)
    )
    file.write_text(
        site.cli("site", "show")
        + '\n[devices.draft]\nsegment = "hall"\ndriver = "computed"\n'
        + tags
    )
    return site.json("site", "plan", file)["formulas"]


def test_plan_shows_the_present_value_of_each_new_formula(site, lab, tmp_path):
    file = tmp_path / "draft.toml"
    formulas = [
        (f"1.02 * {COLD} - 0.3", "K"),
        ("hall/draft/x000", "degC"),
        ("integral(2 kW)", "kWh"),
        ("500 W / 1000", "kW"),
    ]
    expected = ["293.25", "20.1", "2", "0.0005"]
    until(
        lambda: [shown["value"] for shown in plan(site, file, formulas)] == expected,
        "the plan has the values",
    )
    assert "computes hall/draft/x002: 2 kWh (the increase in one hour)" in site.cli(
        "site", "plan", file
    )
    checked = subprocess.run([PROGRAM, "site", "check", file], capture_output=True, text=True)
    assert (checked.stdout + checked.stderr).count("looks like a unit conversion") == 1


@pytest.mark.parametrize("seed", [1, 2])
def test_units_agree_with_pint(site, tmp_path, seed):
    registry, rng = pint.UnitRegistry(), random.Random(seed)
    cases = [unit_cases.generate(registry, rng) for _ in range(300)]
    valid = [case for case in cases if case.value is not None]
    for case, shown in zip(
        valid, plan(site, tmp_path / "valid.toml", [case[:2] for case in valid]), strict=True
    ):
        assert float(shown["value"]) == pytest.approx(case.value, rel=1e-8, abs=0), case
    for case in [case for case in cases if case.value is None][:10]:
        with pytest.raises(AssertionError, match="cannot be converted"):
            plan(site, tmp_path / "invalid.toml", [case[:2]])


def test_integral_continues_from_the_history_in_a_new_unit(site, lab):
    until(
        lambda: (lab.history("hall/calc/uptime").to_pandas().value > 3).any(), "a total is recorded"
    )
    site.apply(
        site.text + COMPUTED.replace('"integral(1)", unit = "s"', '"integral(0)", unit = "ms"')
    )
    until(
        lambda: (reading := lab.read("hall/calc/uptime")).is_good and reading.value > 3_000,
        "the total is converted",
    )


def test_new_owner_gets_windows_and_totals_from_the_history(site, lab):
    wait_for(lab, "hall/calc/filling", 60)
    owner = site.owner("hall")
    until(lambda: lab.read("hall/calc/uptime").is_good, "the integral has a value")
    before = lab.read("hall/calc/uptime").value
    owner.kill()
    until(
        lambda: (reading := lab.read("hall/calc/uptime")).is_good and reading.owner != owner.name,
        "another node has the total",
    )
    assert lab.read("hall/calc/uptime").value >= before
    until(
        lambda: (reading := lab.read(RISE)).is_good and reading.owner != owner.name,
        "another node evaluates the tags",
    )
    wait_for(lab, "hall/calc/filling", 60)
    wait_for(lab, "hall/calc/average", 1_800)
    until(
        lambda: "is not full: 12 %" in lab.read("hall/calc/unfilled").why,
        "a longer window shows how much of it has readings",
    )
    assert lab.read("hall/calc/unfilled").value is None


def test_example_of_the_guide_is_valid_in_the_demo_site(tmp_path):
    (example,) = re.findall(
        r"```toml\n(.*?)```", (ROOT / "docs/guides/computed-tags.md").read_text(), re.DOTALL
    )
    (tmp_path / "site.toml").write_text((ROOT / "deploy/demo/site.toml").read_text() + example)
    checked = subprocess.run(
        [PROGRAM, "site", "check", tmp_path / "site.toml"], capture_output=True, text=True
    )
    assert checked.returncode == 0, checked.stderr
    assert "derived" not in checked.stdout + checked.stderr, "a computed device causes no warning"


def test_simulated_site_keeps_a_computed_device():
    site = {
        "devices": {
            "calc": {"segment": "hall", "driver": "computed", "tags": {"one": {"expr": "1"}}}
        }
    }
    assert _config.simulate(site, lambda: "127.0.0.1:1", lambda *_: {}) == _config.Simulation(site)
