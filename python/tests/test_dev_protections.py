"""What `driver deploy` carries over from `labkeeper dev` to a site, without any node."""

import copy
import dataclasses
import random
import tomllib

import pytest

from labkeeper._dev import handover
from labkeeper._dev.folder import Configured, Device, Folder
from labkeeper._dev.protections import Placed, Report, carry, without_device
from labkeeper.driver._deployment._script import create_state_dir

HOT = {"name": "hot", "type": "hi", "limit": 90, "priority": "high", "on_delay": "1min"}
CLASS = {
    "temperature": {"type": "f64", "unit": "degC", "alarms": [HOT]},
    "power": {
        "type": "f64",
        "access": "rw",
        "limits": {"min": 0, "max": 100},
        "verify": {"readback": "power", "tolerance": 1},
    },
}
# As `site show` writes it.
UNEDITED = """
[devices.oven]
segment = "bench"
driver = "python"
unit_id = 1
poll = "500ms"
timeout = "1s"
class = "Oven"
link = "tcp://oven:1"
[devices.oven.tags.temperature]
type = "f64"
unit = "degC"
alarms = [{ name = "hot", type = "hi", limit = 90.0, on_delay = "1m", priority = "high" }]
[devices.oven.tags.power]
type = "f64"
access = "rw"
limits = { min = 0.0, max = 100.0 }
verify = { readback = "power", tolerance = 1.0, timeout = "2s" }
"""
WATER = """
[devices.chiller]
segment = "bench"
driver = "python"
tags.flow = { type = "f64" }
tags.pump = { type = "bool" }
[conditions.cool]
expr = "bench/oven/temperature < 80 and condition wet"
[conditions.wet]
expr = "bench/chiller/flow > 1 [mbar/l/s]"
[interlocks.overheat]
stage = "interlock"
require = "condition cool"
tags = ["bench/oven/power", "bench/chiller/pump"]
"""
CHILLER = {"segment": "yard", "tags": {"flow": {}, "pump": {}}}


def bench(more=""):
    return Placed(tomllib.loads(UNEDITED + more), "oven", CLASS)


def site(class_tags=CLASS, **devices):
    """Returns a site to which the class was just deployed, under another name."""
    furnace = {"segment": "hall", "link": "tcp://oven:1", "tags": copy.deepcopy(class_tags)}
    return Placed({"devices": {"furnace": furnace, **devices}}, "furnace", class_tags)


def test_device_without_edits_changes_nothing():
    target = site()
    report = carry(bench(), target, None)
    assert (report.notes, report.losses, target) == ([], [], site())


def test_setting_that_the_site_lacks_is_a_loss():
    dev, target = bench(), site()
    dev.keys["settings"] = {"power_max": 40, "channel": 1}
    target.keys["settings"] = {"channel": 2}

    assert carry(dev, target, None).losses == ["the setting power_max: pass --set power_max=VALUE"]


def test_edited_keys_and_alarms_are_carried_once():
    dev, target = bench("[classes.heat]\nlatching = true\n"), site()
    dev.keys.update(on_lease_loss="safe", alive={"tag": "temperature", "changes_within": "9s"})
    power, temperature = dev.keys["tags"]["power"], dev.keys["tags"]["temperature"]
    power.update(safe=0, ramp=2.0, limits={"min": -5, "max": 40})
    power["verify"]["timeout"] = "9s"
    temperature["alarms"][0]["deadband"] = 2
    temperature["alarms"].append({"name": "x", "expr": "bench/oven/power > 9", "class": "heat"})

    assert carry(dev, target, None).losses == []

    assert (target.keys["on_lease_loss"], target.keys["alive"]) == ("safe", dev.keys["alive"])
    assert target.keys["tags"]["power"] == power | {"limits": {"min": 0, "max": 40}}
    hot, added = target.keys["tags"]["temperature"]["alarms"]
    assert (hot["deadband"], added["expr"]) == (2, "hall/furnace/power > 9")
    assert target.site["classes"] == {"heat": {"latching": True}}

    again = copy.deepcopy(target)
    assert carry(dev, again, None).losses == [] and again == target


def test_limits_never_widen_and_are_lost_only_if_they_exclude_each_other():
    for seed in range(200):
        rng, dev, target = random.Random(seed), bench(), site()
        (low, high), (site_low, site_high) = (sorted(rng.sample(range(1, 20), 2)) for _ in "ab")
        dev.keys["tags"]["power"]["limits"] = {"min": low, "max": high}
        target.keys["tags"]["power"]["limits"] = {"min": site_low, "max": site_high}

        losses = carry(dev, target, None).losses

        allowed = set(range(low, high + 1)) & set(range(site_low, site_high + 1))
        expected = (min(allowed), max(allowed)) if allowed else (site_low, site_high)
        assert tuple(target.keys["tags"]["power"]["limits"].values()) == expected, seed
        assert bool(losses) != bool(allowed), seed


def test_interlock_needs_its_inputs_and_gets_the_names_of_the_site():
    target = site()
    [loss] = carry(bench(WATER), target, None).losses
    assert "interlock overheat" in loss and "no device chiller" in loss
    assert target == site()

    target = site(chiller=CHILLER)
    assert carry(bench(WATER), target, None).losses == []
    assert target.site["interlocks"]["overheat"]["tags"] == ["hall/furnace/power"]
    assert target.site["conditions"] == {
        "cool": {"expr": "hall/furnace/temperature < 80 and condition wet"},
        "wet": {"expr": "yard/chiller/flow > 1 [mbar/l/s]"},
    }

    target.site["interlocks"]["overheat"]["tags"] = ["hall/other/power"]
    assert carry(bench(WATER), target, None).losses == []
    assert target.site["interlocks"]["overheat"]["tags"] == [
        "hall/other/power",
        "hall/furnace/power",
    ]


@pytest.mark.parametrize(
    ("tables", "expected"),
    [
        ({"conditions": {"wet": {"expr": "true"}}}, "conditions.wet is different"),
        ({"interlocks": {"overheat": {"require": "true", "tags": []}}}, "different interlock"),
    ],
)
def test_table_of_the_site_with_the_same_name_is_not_replaced(tables, expected):
    target = site(chiller=CHILLER)
    target.site.update(tables)
    before = copy.deepcopy(target)
    [loss] = carry(bench(WATER), target, None).losses
    assert expected in loss and target == before


def test_every_other_protection_that_cannot_be_carried_is_listed():
    dev = bench(
        '[devices.calc]\ndriver = "computed"\n[devices.calc.tags.rise]\n'
        'expr = "rate(bench/oven/temperature, 1 min)"\nalarms = [{ name = "fast" }]\n'
    )
    dev.keys.update(link="tcp://gate:1", fence={"gate": "gate:1"})
    dev.keys["tags"]["power"].update(ramp=1, safe=0)
    dev.keys["tags"]["temperature"]["valid"] = {"min": 0, "max": 900}
    target = site({"kelvin": {"type": "f64"}, "power": CLASS["power"] | {"safe": 5}})
    target.keys["tags"]["power"]["ramp"] = 3

    report = carry(dev, target, None)

    assert report.losses == [
        'fence = { gate = "gate:1" }: it belongs to another link',
        "temperature.valid = { min = 0, max = 900 }: the tag is gone",
        "power.ramp = 1: the site has 3",
        "power.safe = 0: the class now has 5",
        "the alarm calc/rise/fast: add its tag and it to the site",
    ]
    assert report.notes == []


PHONE = {"webhook": "https://pager.example.org/key", "min_priority": "high"}


def test_routes_and_groups_of_the_device_are_carried_once():
    dev, target = bench(), site(chiller=CHILLER)
    mail = {"server": "mail.example.org:25", "from": "lab@example.org"}
    dev.site["mail"] = mail
    dev.site["notify"] = {
        "phone": PHONE,
        "desk": {"email": ["ann@example.org"], "segments": ["bench"]},
        "shared": PHONE,
        "everything": PHONE,
        "other": PHONE | {"segments": ["cellar"]},
    }
    dev.site["groups"] = {"rig": {"devices": ["oven", "chiller"]}, "wet": {"devices": ["chiller"]}}
    target.site["notify"] = {"shared": PHONE | {"segments": ["yard"]}, "everything": PHONE}
    target.site["groups"] = {"rig": {"devices": ["chiller"]}}

    report = carry(dev, target, None)

    assert target.site["notify"] == {
        "phone": PHONE | {"segments": ["hall"]},
        "desk": {"email": ["ann@example.org"], "segments": ["hall"]},
        "shared": PHONE | {"segments": ["yard", "hall"]},
        "everything": PHONE,
    }
    assert target.site["groups"] == {"rig": {"devices": ["chiller", "furnace"]}}
    assert (target.site["mail"], report.losses) == (mail, [])
    assert "pager.example.org" not in str(report.notes)
    assert carry(dev, target, None) == Report()


def test_route_group_or_outage_limit_that_cannot_be_carried_is_listed():
    dev, target = bench(), site(chiller=CHILLER)
    dev.site["site"] = {"resume_within": "10s"}
    dev.site["mail"] = {"server": "mail.example.org:587", "user": "lab"}
    dev.site["notify"] = {
        "url": {"webhook": {"secret": "pager"}},
        "token": PHONE | {"headers": {"Authorization": {"secret": "token"}}},
        "desk": {"email": ["ann@example.org"]},
        "phone": PHONE,
    }
    dev.site["groups"] = {"rig": {"devices": ["oven"]}}
    target.site["notify"] = {"phone": PHONE | {"min_priority": "critical"}}
    target.site["groups"] = {"rig": {"devices": ["chiller"]}}
    before = copy.deepcopy(target)

    losses = carry(dev, target, None).losses

    assert [loss.partition(":")[0] for loss in losses] == [
        *(f"the notification route {name}" for name in dev.site["notify"]),
        "the group rig",
        'resume_within = "10s"',
    ]
    assert target == before


@pytest.mark.parametrize(
    ("in_dev", "in_site", "expected"),
    [("5s", "8s", "8s"), ("8s", "1m", "1m"), ("20s", "8s", "20s")],
)
def test_timeout_of_the_class_is_no_edit(in_dev, in_site, expected):
    dev, target = bench(), dataclasses.replace(site(), class_timeout="8s")
    dev.keys["timeout"], target.keys["timeout"] = in_dev, in_site
    assert (carry(dev, target, None).losses, target.keys["timeout"]) == ([], expected)


def test_removed_device_takes_only_its_own_tables_along():
    dev = bench(WATER + '[groups.a]\ndevices = ["oven"]\n[groups.b]\ndevices = ["oven", "chiller"]')
    rest, removed = without_device(dev.site, "oven")
    assert (removed, rest["interlocks"]["overheat"]["tags"]) == ([], ["bench/chiller/pump"])
    assert (list(rest["conditions"]), rest["groups"]) == (["wet"], {"b": {"devices": ["chiller"]}})
    assert without_device(rest, "chiller")[1] == ["overheat"]


def test_origin_is_found_by_its_name_its_link_or_its_class(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    folder, source = Folder(tmp_path), tmp_path / "oven.py"
    (create_state_dir(tmp_path) / "data").mkdir()
    devices = {"oven": Device("oven.py", "tcp://oven:1"), "two": Device("oven.py", "tcp://two:1")}
    folder.save(devices)

    def found(file, name, link):
        return handover.origins(file, name, "Oven", link)

    # Version 0.4 has stored no configuration.
    [loss] = handover.carry(found(source, "oven", "own"), site()).losses
    assert "start and stop `labkeeper dev`" in loss

    dev = bench()
    dev.site["devices"]["two"] = copy.deepcopy(dev.keys)
    dev.keys["exclusive"] = True
    for name, device in devices.items():
        folder.save_configured(name, Configured(device, CLASS, dev.site, is_final=False))

    assert [origin.name for origin in found(source, "two", "tcp://oven:1")] == ["two"]
    assert [origin.name for origin in found(tmp_path / "b.py", "b", "tcp://two:1")] == ["two"]
    assert found(tmp_path / "b.py", "oven", "own") == []

    [loss] = handover.carry(found(source, "furnace", "tcp://new:1"), target := site()).losses
    assert "--device oven" in loss and target == site()

    carried, warning = handover.carry(found(source, "furnace", "tcp://oven:1"), site()).notes
    assert "exclusive = true" in carried and "was killed" in warning
