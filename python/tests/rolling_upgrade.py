"""A rolling upgrade from a release, as the manual describes it, while clients send commands and
a program is in the middle of a run.
"""

import asyncio
import itertools
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor

import faults
import pytest
from harness import DEADLINE_S, PROGRAM, Site, old_package, on_free_ports, released_program, until
from rigging import RIG, good, recorder, running, tool

import labkeeper

DWELL_S = 2
# Clocks in another segment add 1,200 samples a second.
CLOCKS = "[segments.cellar]\n" + "".join(
    (
        f'[devices.clock-{clock}]\nsegment = "cellar"\ndriver = "modbus-tcp"\n'
        'address = "127.0.0.1:1"\npoll = "100ms"\nsimulate = "clock"\n'
    )
    + "".join(f'tags.n{n} = {{ register = "input:{2 * n}", type = "u32" }}\n' for n in range(60))
    for clock in range(2)
)


class Workload(faults.Workload):
    def may_fail(self, error):
        """A handover ends an action that has not been sent yet. `check` verifies that the device
        has not counted it.
        """
        return "not executed" in error.message and "handed over" in error.message


def upgrade(site, node):
    """Runs `labkeeper restart` on the node's machine. This test takes the part of systemd."""
    started = node.dir / "started"
    restart = (
        f"kill {node.process.pid} && until [ -e {shlex.quote(str(started))} ]; do sleep 0.1; done"
    )
    command = [
        PROGRAM,
        "restart",
        "--config",
        node.dir / "node.toml",
        "--endpoint",
        node.data / "admin.sock",
        "--with",
        restart,
    ]
    with running(
        *command, env=site.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as cli:
        until(lambda: not node.is_running or cli.poll() is not None, f"{node.name} has stopped")
        assert node.process.poll() == 0, cli.communicate(timeout=DEADLINE_S)[0]
        node.program = PROGRAM
        node.start()
        started.touch()
        output = cli.communicate(timeout=3 * DEADLINE_S)[0]
        assert cli.returncode == 0, output


@pytest.mark.timeout(900)
@pytest.mark.parametrize("version", ["0.3.0", "0.4.0", "0.5.0"])
def test_rolling_upgrade_loses_no_command_and_keeps_a_run(version, tmp_path, monkeypatch):
    released = released_program(version)
    package = old_package(version, tmp_path)
    drivers, file, token = (
        {"LABKEEPER_DRIVERS": str(tmp_path / "drivers")},
        tmp_path / "old.toml",
        tmp_path / "token",
    )
    tool("install", RIG.folder, **drivers, **package)
    token.touch(0o600)
    file.write_text(on_free_ports(faults.SITE + CLOCKS))
    with recorder() as instrument, ThreadPoolExecutor(4) as pool:
        written, node_toml = instrument.twin.levels, f'[drivers]\ntoken_file = "{token}"'
        with Site(
            tmp_path,
            file.read_text(),
            node_toml=node_toml,
            env=drivers,
            closed=True,
            program=released,
        ) as site:
            token.write_text(site.cli("token", "create", "programs", "operator", "--site"))
            for device, name, link in (
                ("valve", "Valve", f"tcp://{instrument.address}"),
                ("steps", "Anneal", "none"),
            ):
                tool(
                    "tags",
                    RIG.folder,
                    "--class",
                    name,
                    "--device",
                    device,
                    "--segment",
                    "hall",
                    "--link",
                    link,
                    "--site",
                    file,
                    **package,
                )
            site.apply(file.read_text())
            monkeypatch.setenv("LABKEEPER_CREDENTIALS", site.env["LABKEEPER_CREDENTIALS"])
            load = Workload(site, network=None, timeout=DEADLINE_S)
            lab = load.lab
            for tag in ("hall/plc/a", "hall/valve/pid", "hall/steps/pid", "cellar/clock-0/n0"):
                good(lab, tag)
            clients = [
                *map(pool.submit, (load.set, load.run, load.watch)),
                pool.submit(asyncio.run, load.set_async()),
            ]

            def continue_run(levels):
                """Returns when the program has written the next level. It then writes the others
                while the site changes.
                """
                count = len(written)
                lab.set(
                    "hall/steps/limit", lab.read("hall/steps/limit").value + levels, wait="verified"
                )
                until(lambda: len(written) > count, "the program has written a further level")
                load.wait_for_progress(clients)

            try:
                lab.set("hall/steps/dwell", f"{DWELL_S}s", wait="verified")
                lab.set("hall/steps/running", True)
                until(lambda: written, "the run has begun")
                run_id = lab.program_run("steps").id
                # The owner goes first where possible, so that the run moves between old and new
                # nodes.
                while old := [node for node in site.nodes.values() if node.program == released]:
                    continue_run(levels=2)
                    upgrade(site, owner if (owner := site.owner("hall")) in old else old[0])
                continue_run(levels=2)
                site.program = PROGRAM
                site.cli("cluster", "level", "raise")
                assert lab.program_run("steps").state == "running"
                continue_run(levels=3)
                until(lambda: lab.program_run("steps").state != "running", "the run has ended")
                load.wait_for_progress(clients)
            finally:
                load.stopped.set()
            for client in clients:
                client.result()

            load.check()
            assert load.unknown == 0 and load.not_executed <= len(site.nodes), (
                "a handover may end only the one open action"
            )
            run = lab.program_run("steps")
            assert (run.id, run.state) == (run_id, "done")
            assert any(step.kind == "resume" for step in run.steps)
            assert [level for _, level in written] == [*range(1, 11), 0]
            assert (
                min(end - start for (start, _), (end, _) in itertools.pairwise(written)) >= DWELL_S
            )
            assert {node["version"] for node in site.status()["nodes"]} == {labkeeper.__version__}
            site.cli("audit", "verify")
            site.cli("history", "verify")
            # The history has every value of the program, from before, during and after the upgrade.
            levels = set(range(11))
            until(
                lambda: set(lab.history("hall/valve/level").to_pandas().value) >= levels,
                "the history has all levels",
            )
            print(
                {
                    operation: f"{len(times)} calls, at most {max(times):.2f} s"
                    for operation, times in load.latencies.items()
                }
            )
