"""A change of the configuration stops the runs that it would cut off, with their cleanup."""

import contextlib
import json
import os
import signal
import subprocess

import pytest
from conftest import LONG_LEASE
from harness import PROGRAM, Site, http, until
from rigging import RIG, good, recorder, running, site_toml, tool

import labkeeper
from labkeeper.driver._deployment._site_api import SiteApi

TIDY = "hall/steps"
LEVEL = "hall/valve/level"


@pytest.fixture(scope="module")
def env(tmp_path_factory):
    env = {"LABKEEPER_DRIVERS": str(tmp_path_factory.mktemp("drivers"))}
    tool("install", RIG.folder, **env)
    return env


class Bench:
    """A site with a valve, and a program that holds its level at 9 and sets it to `off` in its
    cleanup. Version 1 has only the valve.
    """

    def __init__(self, site, lab, instrument):
        self.site, self.lab, self.instrument = site, lab, instrument
        self.valve = ("Valve", f"tcp://{instrument.address}")
        self.file = site.dir / "next.toml"

    def start(self, **parameters):
        run = self.lab.start_run(TIDY, parameters, label="wafer")
        until(lambda: self.level() == 9, "the run has set the level")
        return run

    def level(self):
        levels = self.instrument.twin.levels
        return levels[-1][1] if levels else None

    def version(self):
        return self.site.json("site", "show")["version"]

    def write(self, **devices):
        self.file.write_text(site_toml(**devices))
        return self.file

    def without_program(self):
        return self.write(valve=self.valve)

    def command(self, *arguments):
        return [PROGRAM, "--timeout", "30s", *map(str, arguments)]

    def attempt(self, *arguments):
        return subprocess.run(
            self.command(*arguments),
            env=self.site.env,
            capture_output=True,
            text=True,
            stdin=subprocess.DEVNULL,
        )

    def edit(self, **request):
        """Sends a request of the web UI."""
        body = json.dumps({"baseVersion": self.version(), "actor": "bob", **request})
        [node] = self.site.nodes.values()
        return json.loads(http(node.http_port, "POST", "/api/v1/site/edit", body)[1])


@pytest.fixture
def bench(tmp_path, env):
    with recorder() as instrument:
        valve = ("Valve", f"tcp://{instrument.address}")
        with (
            Site(tmp_path, site_toml(valve=valve), nodes=1, env=env, node_toml=LONG_LEASE) as site,
            labkeeper.Lab(site.endpoints, actor="ann", timeout=60) as lab,
        ):
            bench = Bench(site, lab, instrument)
            file = bench.write(valve=valve, steps=("Tidy", "none"))
            site.cli("site", "apply", file, "--as", "cleo")
            good(lab, "hall/valve/pid")
            good(lab, f"{TIDY}/pid")
            yield bench


def test_plan_names_the_run_and_apply_stops_it_first(bench):
    run = bench.start()
    queued = bench.lab.start_run(TIDY, queue=True)

    plan = bench.attempt("site", "plan", bench.without_program())
    assert (
        'interrupts steps: it is removed; run 1 "wafer" of ann is stopped first, with its cleanup; '
        "its outputs are hall/valve/level at 9; its queue is cancelled: run 2 of ann"
    ) in plan.stdout
    assert "this replaces a change by cleo (version 2" in plan.stderr
    assert bench.lab.get_run(run).state == "running"

    bench.site.cli("site", "apply", bench.file)
    assert (bench.level(), bench.version()) == (0, 3)
    assert [bench.lab.get_run(each).state for each in (run, queued)] == ["stopped", "cancelled"]


def test_return_to_a_version_shows_values_and_stops_the_run(bench):
    run = bench.start()

    review = bench.edit(revertTo=1, dryRun=True)
    assert review["plan"]["stoppedPrograms"] == ["steps"]
    assert [edit["actor"] for edit in review["plan"]["replacedEdits"]] == ["cleo"]
    [item] = review["items"]
    assert (item["path"], json.loads(item["oldJson"])["class"]) == (["devices", "steps"], "Tidy")

    until(lambda: "error" not in bench.edit(revertTo=1), "the cleanup has ended")
    assert (bench.level(), bench.lab.get_run(run).state) == (0, "stopped")


def test_rename_through_the_api_of_driver_deploy_stops_the_run(bench, capsys):
    run = bench.start()
    file = bench.write(valve=bench.valve, renamed=("Tidy", "none"))

    SiteApi(bench.site.endpoints, "60s", "bob").apply(file, "", None, yes=True, overwrite=False)
    assert (bench.level(), bench.lab.get_run(run).state, bench.version()) == (0, "stopped", 3)
    assert "is stopped first" in capsys.readouterr().out


def test_removal_of_an_output_stops_the_run_and_pauses_its_queue(bench):
    run = bench.start()
    queued = bench.lab.start_run(TIDY, queue=True)

    output = bench.site.cli("site", "apply", bench.write(steps=("Tidy", "none")))
    assert "because it cannot write hall/valve/level afterwards" in output
    assert "its queue is paused: run 2 of ann" in output
    assert bench.level() == 0
    assert [bench.lab.get_run(each).state for each in (run, queued)] == ["stopped", "queued"]


def test_other_changes_stop_no_run(bench):
    run = bench.start()

    description = {"path": ["devices", "valve", "poll"], "json": '"200ms"'}
    plan = bench.edit(edits=[description], dryRun=True)["plan"]
    assert "stoppedPrograms" not in plan
    assert "uses hall/valve/level, whose driver restarts" in json.dumps(plan["interruptions"])

    # The site refuses this file, so stopping the run would be in vain.
    [node] = bench.site.nodes.values()
    stale = json.dumps({"site": {"name": "Empty"}, "expectedVersion": 1})
    assert b"LAB2002" in http(node.http_port, "POST", "/api/v1/site/apply", stale)[1]
    assert bench.lab.read(f"{TIDY}/running").setpoint.value is True
    assert bench.lab.get_run(run).state == "running"


def test_plan_names_an_output_that_is_removed_while_it_is_on(bench):
    bench.lab.set(LEVEL, 4, wait="verified")
    output = bench.site.cli("site", "plan", bench.write(steps=("Tidy", "none")))
    assert "interrupts valve: it is removed; nothing switches off level (set to 4)" in output


def test_command_line_waits_for_a_long_cleanup(bench):
    bench.start(pause=True)

    command = bench.command("site", "apply", bench.without_program())
    with running(*command, env=bench.site.env, stderr=subprocess.PIPE, text=True) as process:
        assert any("waits for the cleanup of steps" in line for line in process.stderr)
        assert bench.version() == 2

        bench.lab.set(LEVEL, 5, wait="verified")
        assert process.wait() == 0
    assert (bench.level(), bench.version()) == (0, 3)


def test_cleanup_finishes_although_the_client_and_the_node_die(bench):
    run = bench.start(pause=True)
    assert bench.edit(revertTo=1)["error"]["code"] == "LAB2011"

    [node] = bench.site.nodes.values()
    node.kill()
    node.start()
    good(bench.lab, "hall/valve/pid")
    bench.lab.set(LEVEL, 5, wait="verified")

    until(lambda: bench.lab.get_run(run).ended, "the run has ended")
    assert (bench.level(), bench.version()) == (0, 2)


def test_failed_cleanup_is_reported_before_the_program_is_removed(bench):
    # The valve refuses this level.
    bench.start(off=13)

    refused = bench.attempt("site", "apply", bench.without_program())
    assert refused.returncode == 1
    assert "this would lose the cleanup of steps (its run has failed" in refused.stderr
    assert bench.version() == 2

    bench.site.cli("site", "apply", bench.file)
    assert bench.version() == 3


def test_program_that_does_not_answer_is_removed_only_with_accept_loss(bench):
    # The node replaces a frozen process after 5 s. The pause keeps the new one from finishing the
    # cleanup before the second attempt.
    run = bench.start(pause=True)
    pid = bench.lab.read(f"{TIDY}/pid").value
    os.kill(pid, signal.SIGSTOP)
    try:
        assert bench.edit(revertTo=1)["error"]["code"] == "LAB2011"
        forced = bench.attempt("site", "apply", bench.without_program(), "--accept-loss")
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)

    assert forced.returncode == 0 and "this loses the cleanup of steps" in forced.stderr
    assert (bench.lab.get_run(run).state, bench.version()) == ("failed", 3)
