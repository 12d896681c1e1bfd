"""Acts as the admin of a test's site, who has a token and can restore a backup."""

import shutil
import subprocess
import tomllib
from pathlib import Path

from harness import PROGRAM

import labkeeper

PASSWORD = "correct horse battery, 5 µA"


def admin_token(site):
    return tomllib.loads(Path(site.env["LABKEEPER_CREDENTIALS"]).read_text())["site"][0]["token"]


def client(site):
    more = (
        {"token": admin_token(site), "ca": site.nodes["lab-a"].data / "keys/ca.crt"}
        if site.closed
        else {}
    )
    return labkeeper.Lab(site.endpoints, timeout=60, **more)


def restore(site, backup, *options, lose_keys=False):
    """Returns the command's warnings."""
    node = site.nodes["lab-a"]
    for other in site.nodes.values():
        other.kill()
    if lose_keys:
        shutil.rmtree(node.data / "keys")
    command = [
        PROGRAM,
        "restore",
        backup,
        "--config",
        node.dir / "node.toml",
        "--set-aside",
        "--yes",
        *options,
    ]
    result = subprocess.run(
        command, env=site.env, stdin=subprocess.DEVNULL, capture_output=True, text=True
    )
    assert result.returncode == 0, result.stderr
    node.start()
    return result.stderr
