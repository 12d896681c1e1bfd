"""Runs the clients of docs/guides/grpc-client.md against a site with authentication. Only the
addresses are replaced. The first one is closed, and the node at the second is frozen.
"""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import LAB
from harness import ROOT, Site, free_port, on_free_ports, until

PAGE = (ROOT / "docs/guides/grpc-client.md").read_text()
GENERATE, PYTHON, JAVASCRIPT = re.findall(r"(?s)```\w+\n(.*?)```", PAGE)
SETPOINT = "cryo/chiller-1/temperature_setpoint"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("grpc"), on_free_ports(LAB), closed=True) as site:
        site.token = site.json("token", "create", "--site", "scan", "operator")["token"]
        site.owner("cryo")
        site.nodes["lab-c"].freeze()
        yield site
        site.nodes["lab-c"].thaw()


def run_client(site, directory, source, command):
    ports = {"lab-a": free_port(), "lab-b": site.nodes["lab-c"].port}
    ports["lab-c"] = site.nodes["lab-b"].port
    source = re.sub(r"(lab-.):7600", lambda name: f"localhost:{ports[name[1]]}", source)

    (directory / "proto").symlink_to(ROOT / "proto")
    shutil.copy(site.nodes["lab-a"].data / "keys/ca.crt", directory)
    env = site.env | {"LABKEEPER_TOKEN": site.token, "no_proxy": "localhost"}
    env["PATH"] = f"{Path(sys.executable).parent}:{env['PATH']}"

    result = subprocess.run(
        ["bash", "-euc", command],
        cwd=directory,
        env=env,
        input=source,
        capture_output=True,
        text=True,
        timeout=240,
    )
    assert result.returncode == 0, result.stderr
    return result.stdout.strip()


def count_commands(site):
    return sum(command["tag"] == SETPOINT for command in site.json("commands"))


@pytest.mark.parametrize("language", ["python", "javascript"])
def test_client_passes_failed_nodes_and_sends_one_command(site, tmp_path, language):
    if language == "python":
        # This environment has the package `labkeeper`, which would hide the generated folder.
        command = GENERATE + "touch labkeeper/__init__.py; python -"
        source = PYTHON
    else:
        (tmp_path / "node_modules").symlink_to(ROOT / "tests/browser/node_modules")
        command = "node --input-type=module"
        source = JAVASCRIPT

    until(lambda: site.owner("cryo") is not site.nodes["lab-c"], "a running node owns the device")
    before = count_commands(site)

    assert run_client(site, tmp_path, source, command) == "COMMAND_STATE_VERIFIED"
    assert count_commands(site) == before + 1
