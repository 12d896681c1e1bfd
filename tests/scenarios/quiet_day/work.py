"""The work of the day, on the command line. Nothing in it needs another person."""

import shutil
import time

import pytest
from harness import ROOT, Site, until
from running.nodes import shut_down

DEMO = ROOT / "deploy/demo"
CHILLER = "cryo/chiller-1"
FURNACE = "furnace/furnace-1"
STAND = "vacuum/stand-1"
MAGNET = "cryo/magnet-1/current_setpoint"
VOLTAGE = "furnace/psu-1/voltage_setpoint"
ARGON = "vacuum/gas-1/argon_setpoint"
# Stands for an idle hour. It outlasts the delays of the demo's alarms and of a failed command.
IDLE_S = 12
# Lets a ramp take some steps.
MOMENT_S = 2


def work_for_a_day(site: Site) -> None:
    for task in (
        start_up,
        load_the_furnace,
        measure_samples,
        change_plans,
        make_mistakes,
        service_the_chiller,
        edit_the_site,
        restart_each_node,
        leave_for_the_night,
    ):
        print(task.__name__.replace("_", " "), flush=True)
        task(site)
        time.sleep(IDLE_S)


def put(site: Site, tag: str, value: object, *options: object) -> None:
    site.cli("set", tag, value, "--wait", "verified", *options)


def start_up(site: Site) -> None:
    put(site, f"{CHILLER}/temperature_setpoint", 18)
    put(site, f"{CHILLER}/flow_setpoint", 20)

    for state in ("open", "closed"):
        put(site, f"{STAND}/vent_valve", state, "--select", "--yes")
    for switch in ("roughing_pump", "bypass_valve", "backing_valve"):
        put(site, f"{STAND}/{switch}", "on")


def load_the_furnace(site: Site) -> None:
    put(site, f"{FURNACE}/heaters_enabled", "off")
    put(site, f"{FURNACE}/open_door", "on")
    until(lambda: "tripped" in site.cli("interlocks"), "the door is open")
    time.sleep(MOMENT_S)

    put(site, f"{FURNACE}/open_door", "off")
    until(lambda: "healthy" in site.cli("interlocks"), "the door is closed")
    put(site, f"{FURNACE}/heaters_enabled", "on")
    put(site, ARGON, 400)
    for zone in (1, 2, 3):
        site.cli("set", f"{FURNACE}/zone{zone}_setpoint", 400)


def measure_samples(site: Site) -> None:
    put(site, f"{STAND}/turbo_pump", "on")
    for current in (4, 0, 2):
        site.cli("run", "vacuum/wheel-1/step", "--wait", "written")
        put(site, MAGNET, current)

        # A sweep does not wait, so some setpoints replace the one before.
        for voltage in range(20):
            site.cli("set", VOLTAGE, voltage)


def change_plans(site: Site) -> None:
    site.cli("set", MAGNET, 100)
    for steering in ("hold", "resume", "stop"):
        time.sleep(MOMENT_S)
        site.cli("ramp", steering, MAGNET)

    site.cli("set", MAGNET, 50)
    time.sleep(MOMENT_S)
    site.cli("set", MAGNET, 0)


def make_mistakes(site: Site) -> None:
    """The operator sees each failure at once."""
    with pytest.raises(AssertionError, match="LAB3"):
        put(site, VOLTAGE, 600)

    # The stand refuses this while its turbo pump spins.
    with pytest.raises(AssertionError, match="exception"):
        put(site, f"{STAND}/vent_valve", "open", "--select", "--yes")


def service_the_chiller(site: Site) -> None:
    put(site, f"{CHILLER}/run", "off")
    time.sleep(2 * MOMENT_S)
    put(site, f"{CHILLER}/run", "on")

    # The flow setpoint, at the front panel.
    site.write_register("chiller-1", 12, 180)


def edit_the_site(site: Site) -> None:
    text = (site.dir / "site.toml").read_text()
    edited = text.replace('poll = "500ms"', 'poll = "400ms"').replace("hihi = 35.0", "hihi = 34.0")
    assert edited != text
    site.apply(edited)


def restart_each_node(site: Site) -> None:
    for node in site.nodes.values():
        shut_down(node)
        time.sleep(MOMENT_S)
        node.start()
        site.wait_for_sessions()
        time.sleep(MOMENT_S)


def leave_for_the_night(site: Site) -> None:
    # A push writes a file into its folder.
    presets = shutil.copytree(DEMO / "presets", site.dir / "presets")
    site.cli("preset", "push", presets)
    site.cli("preset", "restore", "standby", "--yes", "--detach")

    put(site, VOLTAGE, 0)
    put(site, f"{CHILLER}/temperature_setpoint", 25)
    time.sleep(IDLE_S)
