"""The SECoP driver: identity, status and import, against frappy."""

import json
import socket
import tomllib
from concurrent.futures import ThreadPoolExecutor

import peers
import pytest
from harness import until
from support import reading, running_site

import labkeeper

pytestmark = pytest.mark.quick


def tag(name):
    return f"hall/dev/{name}"


@pytest.fixture
def site(tmp_path):
    """A site with all that the node describes."""
    with peers.Frappy(tmp_path / "peer") as peer, running_site(tmp_path, "") as site:
        site.peer, file = peer, tmp_path / "imported.toml"
        file.write_text(peer.site_toml(with_tags=False))
        site.cli("site", "import", file, "--secop", "--writable")
        site.text = file.read_text()
        site.apply(site.text)
        reading(site.lab, tag("magnet_value"))
        yield site


def test_cryostat_is_imported_from_its_description_and_read(site):
    tags = tomllib.loads(site.text)["devices"]["dev"]["tags"]
    assert (
        tags["cryo_value"]["unit"],
        tags["cryo_stop"]["action"],
        tags["cryo_status"]["labels"]["300"],
    ) == ("K", True, "BUSY")
    assert (tags["magnet_target"]["unit"], tags["magnet_target"]["limits"]) == (
        "T",
        {"min": -5, "max": 5},
    )
    assert 5 < reading(site.lab, tag("cryo_value")).value < 15
    assert site.lab.set(tag("cryo_ramp"), 6, wait="verified").state == "verified"
    assert site.lab.set(tag("t_scaled"), 1.23, wait="verified").state == "verified"
    assert site.lab.measure(tag("t_scaled")).value == pytest.approx(1.2)


def test_target_is_verified_only_when_the_module_has_stopped_being_busy(site):
    command = site.lab.set(tag("magnet_target"), 2, wait="written")
    reading(site.lab, tag("magnet_target"), value=2)
    site.lab.set(tag("t_count"), 1, wait="verified")
    assert site.lab.command(command.id).state == "written"
    site.lab.run(tag("magnet_finish"), False)
    until(lambda: site.lab.command(command.id).state == "verified", "the target is verified")


def test_stopped_drive_fails_at_once(site):
    assert "e+308" not in site.text and "1797693" not in site.text
    command = site.lab.set(tag("magnet_target"), 2, wait="written")
    with socket.create_connection(("127.0.0.1", site.peer.port)) as other_client:
        other_client.sendall(b"do magnet:stop\n")
        until(
            lambda: site.lab.command(command.id).state == "verify_failed", "the command has failed"
        )
    assert (
        tomllib.loads(site.text)["devices"]["dev"]["tags"]["cryo_target"]["verify"].get(
            "tolerance", 0
        )
        == 0
    )


def test_stop_cancels_a_target_that_is_being_retried(site):
    target = tomllib.loads(site.text)["devices"]["dev"]["tags"]["magnet_target"]
    assert (target["stop"], target["done"]) == (
        "magnet_stop",
        {"tag": "magnet_status", "equals": [100, 200]},
    )
    site.lab.set(tag("magnet_target"), 2, wait="written")
    command = site.lab.set(tag("magnet_target"), 3, expires="1h")
    reading(site.lab, tag("magnet_was_busy"), value=True)
    site.lab.run(tag("magnet_stop"))
    assert site.lab.command(command.id).state == "cancelled"
    reading(site.lab, tag("magnet_target"), value=0)


def test_module_gets_go_and_must_reach_its_target(site):
    site.lab.set(tag("stage_target"), 4, wait="verified")
    assert site.lab.measure(tag("stage_value")).value == 4
    with pytest.raises(labkeeper.VerifyFailed, match="at rest with the value 5"):
        site.lab.set(tag("stage_target"), 8, wait="verified")
    with pytest.raises(labkeeper.DeviceFailed, match="returned false"):
        site.lab.run(tag("stage_home"))
    assert "disabled" in reading(site.lab, tag("stage_value"), "uncertain:source").why
    with pytest.raises(labkeeper.VerifyFailed, match="status 0"):
        site.lab.set(tag("stage_target"), 5, wait="verified")


def test_busy_module_takes_the_next_target_when_it_is_idle(site):
    site.lab.set(tag("magnet_target"), 2, wait="written")
    command = site.lab.set(tag("magnet_target"), 3, wait="committed")
    reading(site.lab, tag("magnet_was_busy"), value=True)
    with socket.create_connection(("127.0.0.1", site.peer.port)) as other_client:
        other_client.sendall(b"do magnet:_finish false\n")
        reading(site.lab, tag("magnet_target"), value=3)
    assert site.lab.command(command.id).state != "failed"


def test_error_status_makes_the_value_bad_and_verifies_nothing(site):
    command = site.lab.set(tag("magnet_target"), 2, wait="written")
    site.lab.run(tag("magnet_finish"), True)
    assert "400: quench" in reading(site.lab, tag("magnet_value"), "bad:device_error").why
    reading(site.lab, tag("magnet_status_text"), value="quench")

    def has_alarm():
        return any(each.active and "magnet_status/error" in each.name for each in site.lab.alarms())

    until(has_alarm, "the imported alarm is raised")
    assert site.lab.command(command.id).state != "verified"


def test_error_status_does_not_hide_that_the_field_has_left_its_target(site):
    keys = 'stop = "magnet_stop"'
    text = site.text.replace(keys, f'{keys}\nposition = "magnet_value"')
    site.apply(text.replace('readback = "magnet_target"', 'readback = "magnet_value"'))

    command = site.lab.set(tag("magnet_target"), 2, wait="written")
    site.lab.run(tag("magnet_finish"), False)
    command.wait()
    site.lab.run(tag("magnet_quench"))
    reading(site.lab, tag("magnet_value"), value=0)
    site.lab.run(tag("magnet_fail"))

    def has_alarm():
        return any(each.active and "setpoint-lost" in each.name for each in site.lab.alarms())

    until(has_alarm, "the lost field is reported")


def test_other_equipment_is_neither_read_nor_written(site):
    site.apply(site.text.replace("cryo.lab", "oven.lab"))
    until(
        lambda: (
            "has the equipment_id cryo.lab" in (reading(site.lab, tag("t_level"), "bad:").why or "")
        ),
        "the reason names the node",
    )
    with pytest.raises(labkeeper.LabError):
        site.lab.set(tag("t_level"), 5, wait="written", timeout=1)
    probe = json.loads(site.cli("device", "probe", *site.peer.probe_arguments(), "--json"))
    assert [
        variable["value"] for variable in probe["variables"] if variable["name"] == "t:_writes"
    ] == ["0"]


def test_command_keeps_to_a_one_sided_limit_and_may_take_the_default_reply_time(site) -> None:
    assert tomllib.loads(site.text)["devices"]["dev"]["tags"]["stage_dwell"]["action"] == {
        "needs_value": True
    }
    with pytest.raises(labkeeper.DeviceFailed, match="minimum is 0"):
        site.lab.run(tag("stage_dwell"), -5)
    assert site.lab.run(tag("stage_dwell"), 1.5).state == "written"


def test_slow_command_hides_no_update_and_gives_way_to_a_stop(site) -> None:
    with ThreadPoolExecutor() as pool:
        call = pool.submit(site.lab.run, tag("stage_dwell"), 9)
        reading(site.lab, tag("stage_value"), quality="", value=9)
        site.lab.run(tag("magnet_stop"), expires="1m")
        with pytest.raises(labkeeper.LabError, match="before a safe value or a stop was due"):
            call.result()
