"""Imports on an upgraded site that is still at feature level 3, and configurations that version 0.3
has imported.
"""

import subprocess

import peers
import pytest
from harness import PROGRAM, Site, released_program, until
from rigging import site_toml
from support import LONG_LEASE, reading

import labkeeper
from labkeeper.driver._site_file import update_site

pytestmark = pytest.mark.quick

MAGNET, STAGE = "hall/dev/magnet_target", "hall/dev/stage_target"
INTERLOCK = (
    '[interlocks.door]\nstage = "interlock"\nrequire = "hall/dev/t_count != 1"\nmax_age = "1m"\n'
    f'tags = ["{MAGNET}"]\n'
)


@pytest.fixture
def site(tmp_path):
    site = Site(tmp_path, "", nodes=1, node_toml=LONG_LEASE)
    node, site.file = site.nodes["lab-a"], tmp_path / "imported.toml"
    node.program = released_program("0.3.0")
    with site:
        node.process.terminate()
        node.process.wait()
        node.program = PROGRAM
        node.start()
        site.leader()
        with labkeeper.connect(site.endpoints, timeout=60) as site.lab:
            yield site


@pytest.mark.parametrize("is_old_import", [True, False])
def test_secop_import_is_verified_at_level_3_and_stopped_at_level_4(site, tmp_path, is_old_import):
    with peers.Frappy(tmp_path / "peer") as peer:
        site.file.write_text(peer.site_toml(with_tags=False))
        subprocess.run(
            [
                released_program("0.3.0") if is_old_import else PROGRAM,
                "site",
                "import",
                site.file,
                "--secop",
                "--writable",
            ],
            check=True,
        )
        assert (
            "below feature level 4" in site.cli("site", "apply", site.file, "--json")
        ) != is_old_import
        reading(site.lab, MAGNET)
        for tag, value in [(STAGE, 4), ("hall/dev/t_scaled", 1.23), ("hall/dev/cryo_ramp", 6.1)]:
            site.lab.set(tag, value, wait="verified")
        short, move = (
            site.lab.set(STAGE, 8, wait="written"),
            site.lab.set(MAGNET, 2, wait="written"),
        )
        with pytest.raises(labkeeper.NotStopped, match="magnet_stop was not run"):
            site.lab.stop(MAGNET)
        with pytest.raises(AssertionError, match="no safe value"):
            site.apply(site.file.read_text() + INTERLOCK)
        assert site.lab.command(short.id).state != "verified"

        site.cli("cluster", "level", "raise")
        assert site.lab.stop(MAGNET) and site.lab.command(move.id).state == "cancelled"
        site.apply(site.file.read_text() + INTERLOCK)
        assert ('stop = "magnet_stop"' in site.cli("site", "show")) != is_old_import
        move = until(
            lambda: site.lab.set(MAGNET, 2, wait="written", check=False), "the setpoint is accepted"
        )
        site.lab.set("hall/dev/t_count", 1)
        until(
            lambda: site.lab.command(move.id).error and site.lab.measure(MAGNET).value == 0,
            "the interlock has stopped the magnet",
        )


def test_motor_import_is_verified_by_its_readback_at_level_3(site, tmp_path):
    with peers.MotorIoc(tmp_path / "ioc") as ioc:
        site.file.write_text(ioc.site_toml('poll = "100ms"\ntimeout = "5s"', with_tags=False))
        (tmp_path / "names.txt").write_text("sim:mtr1 sim:mtr1.HLM")
        site.cli("site", "import", site.file, "--epics", tmp_path / "names.txt", "--writable")
        assert "no stop reaches mtr1" in site.cli("site", "apply", site.file, "--json")
        reading(site.lab, "hall/dev/mtr1_hlm", value=10)
        site.lab.set("hall/dev/mtr1", 0.5, wait="verified")
        assert site.lab.measure("hall/dev/mtr1_rbv").value == pytest.approx(0.5, abs=1e-3)


def test_wrapped_tag_gets_the_fixed_tolerance_of_version_0_3(site):
    verify = {"readback": "volts", "tolerance": 0, "relative": 1e-5}
    volts = {"type": "f64", "access": "rw", "limits": {"min": -200, "max": 100}, "verify": verify}
    site.apply(update_site(site_toml(smu=("Valve", "own")), "smu", {}, {"volts": volts})[0])
    assert site.json("site", "show")["site"]["devices"]["smu"]["tags"]["volts"]["verify"][
        "tolerance"
    ] == pytest.approx(0.002)
