"""The behaviour that only the EPICS driver has: monitors, searches and the warning about
readbacks.
"""

import subprocess
import tomllib

import peers
import pytest
from caproto.sync import client
from harness import PROGRAM, free_port, until
from support import HEAD, reading, running_site

import labkeeper


@pytest.fixture
def ioc(tmp_path, monkeypatch):
    with peers.BaseIoc(tmp_path / "ioc") as ioc:
        monkeypatch.setenv("EPICS_CA_ADDR_LIST", ioc.endpoint)
        yield ioc


def device(address, keys):
    return f'[devices.dev]\nsegment = "hall"\ndriver = "epics"\naddress = "{address}"\n{keys}\n'


def test_monitor_adds_changes_and_a_poll_finds_those_within_the_deadband(ioc, tmp_path):
    with running_site(
        tmp_path,
        HEAD
        + device(
            ioc.endpoint,
            'poll = "1h"\ntags.level = { pv = "T:level", type = "f64", monitor = true }',
        ),
    ) as site:
        reading(site.lab, "hall/dev/level", value=20)
        client.write("T:level", 100, notify=True, repeater=False)
        reading(site.lab, "hall/dev/level", value=100)
        client.write("T:level", 97, notify=True, repeater=False)
        assert site.lab.get("hall/dev/level").value == 100
        assert site.lab.measure("hall/dev/level").value == 97


def test_old_time_of_a_record_makes_it_stale_only_with_max_age(ioc, tmp_path):
    with running_site(
        tmp_path,
        HEAD
        + device(ioc.endpoint, 'max_age = "500ms"\ntags.level = { pv = "T:level", type = "f64" }'),
    ) as site:
        assert "max_age" in reading(site.lab, "hall/dev/level", "uncertain:stale").why


def test_broadcast_finds_one_server_and_refuses_two(ioc, tmp_path):
    with running_site(
        tmp_path,
        HEAD
        + device(f"127.255.255.255:{ioc.port}", 'tags.level = { pv = "T:level", type = "f64" }'),
    ) as site:
        reading(site.lab, "hall/dev/level")
        twin = peers.BaseIoc(tmp_path / "twin")
        twin.env, twin.port = ioc.env, ioc.port
        with twin:
            until(lambda: "complete" in (twin.dir / "log").read_text(), "the second IOC runs")
            site.apply(site.text.replace("tags.level", 'poll = "200ms"\ntags.level'))
            assert (
                "a device is one server"
                in reading(site.lab, "hall/dev/level", "bad:configuration").why
            )


def test_server_of_the_own_site_is_refused(tmp_path):
    text = HEAD + device("127.0.0.11:5064", 'tags.echo = { pv = "LK:hall:dev:echo", type = "f64" }')
    with running_site(
        tmp_path,
        text + '[publish.all]\nepics = ["ca"]\nclients = [{ from = "127.0.0.0/8" }]',
        epics=True,
    ) as site:
        assert "same site" in reading(site.lab, "hall/dev/echo", "bad:configuration").why


@pytest.mark.quick
def test_check_warns_of_a_pv_that_is_its_own_readback_and_of_unusable_names(tmp_path):
    tags = (
        'tags."a.b" = { pv = "T:a", type = "f64", access = "rw" }\n'
        f'tags.{"x" * 50} = {{ pv = "T:x", type = "f64" }}'
    )
    (tmp_path / "site.toml").write_text(
        HEAD
        + device(f"ioc:{free_port()}", tags)
        + '[publish.all]\nepics = ["ca"]\nclients = [{ from = "10.0.0.1" }]'
    )
    result = subprocess.run(
        [PROGRAM, "site", "check", tmp_path / "site.toml"],
        capture_output=True,
        text=True,
        check=True,
    )
    for warning in ("T:a is its own readback", "has a dot", "more than 59 characters"):
        assert warning in result.stdout + result.stderr


def test_import_keeps_long_texts_and_numeric_states_and_ignores_unknown_names(ioc, tmp_path):
    file, names = tmp_path / "imported.toml", tmp_path / "names.txt"
    file.write_text(ioc.site_toml(with_tags=False))
    names.write_text("epics> dbl\nT:gain\nT:comment\nT:note\n")
    with running_site(tmp_path, "") as site:
        site.cli("site", "import", file, "--epics", names, "--writable")
        site.apply(file.read_text())
        assert reading(site.lab, "hall/dev/comment").value.endswith("39 bytes of a STRING")
        site.cli("set", "hall/dev/gain", "[2]", "--wait", "verified")
        assert site.lab.measure("hall/dev/gain").value == 1
        with pytest.raises(labkeeper.Rejected):
            site.lab.set("hall/dev/gain", 10)


HIDDEN_TYPES = """
record(waveform, "T:codes") { field(FTVL, UCHAR) field(NELM, 100) }
record(waveform, "T:signed") { field(FTVL, CHAR) field(NELM, 100) field(INP, [-5, 3]) field(PINI, YES) }
record(int64in, "T:pulse") { field(VAL, "9007199254740993") field(PINI, YES) }
record(ao, "T:gain") { field(VAL, 1) field(PINI, YES) field(OUT, "T:gain_RBV PP") }
record(ai, "T:gain_RBV") {}
record(longin, "T:status") { field(VAL, 4) field(PINI, YES) }
"""  # noqa: E501


@pytest.mark.quick
def test_import_finds_stored_types_and_readbacks(tmp_path):
    database, file, names = (
        tmp_path / "types.db",
        tmp_path / "imported.toml",
        tmp_path / "names.txt",
    )
    database.write_text(HIDDEN_TYPES)
    names.write_text("T:codes T:signed T:pulse T:gain T:status")
    with peers.BaseIoc(tmp_path / "ioc", database) as ioc, running_site(tmp_path, "") as site:
        file.write_text(
            HEAD + device(ioc.endpoint, 'tags.ready = { pv = "T:status", type = "bool", bit = 2 }')
        )
        site.cli("site", "import", file, "--epics", names, "--writable")
        tags = tomllib.loads(file.read_text())["devices"]["dev"]["tags"]
        assert [tags[name]["type"] for name in ("codes", "signed", "pulse", "status")] == [
            "array(u8)",
            "array(i8)",
            "i64",
            "i32",
        ]
        assert (tags["gain"]["verify"]["readback"], "access" in tags["gain_rbv"]) == (
            "gain_rbv",
            False,
        )
        site.apply(file.read_text())
        reading(site.lab, "hall/dev/signed")
        reading(site.lab, "hall/dev/pulse", "bad:protocol")
        reading(site.lab, "hall/dev/ready", value=True)
        assert site.lab.set("hall/dev/gain", 2.5, wait="verified").state == "verified"
