"""The example driver for TANGO, run by a node against a device server of pytango."""

import os
import shutil
import subprocess

import peers
import pytest
from harness import PROGRAM, ROOT
from support import HEAD, reading, running_site

import labkeeper


def test_example_driver_reads_writes_and_recovers(tmp_path, monkeypatch):
    def driver(*arguments, env=os.environ):
        result = subprocess.run(
            [PROGRAM, "driver", *map(str, arguments)], env=env, capture_output=True, text=True
        )
        assert result.returncode == 0, result.stdout + result.stderr

    example = shutil.copytree(ROOT / "python/examples/tango_supply", tmp_path / "tango_supply")
    server = peers.Peer(tmp_path / "server")
    server.arguments = [
        peers.HERE / "tango_server.py",
        "t",
        "-nodb",
        "-dlist",
        "a/b/c",
        "-ORBendPoint",
        f"giop:tcp:{server.endpoint}",
    ]
    settings = ["--link", "own", "--set", f"device=tango://{server.endpoint}/a/b/c#dbase=no"]
    monkeypatch.setenv("LABKEEPER_DRIVERS", str(tmp_path / "drivers"))
    with server:
        driver("check", example, "--write", *settings)
        with running_site(
            tmp_path, HEAD, more_toml=f'[drivers]\ndir = "{tmp_path / "drivers"}"'
        ) as site:
            wheels = ["--wheels", ROOT / "target/interop/wheels"]
            driver(
                "deploy",
                example,
                "--device",
                "psu",
                "--segment",
                "hall",
                *settings,
                *wheels,
                env=os.environ | site.env,
            )
            assert site.lab.set("hall/psu/current", 2.5, wait="verified").state == "verified"
            site.lab.run("hall/psu/reset")
            reading(site.lab, "hall/psu/voltage", value=1)
            with pytest.raises(labkeeper.DeviceFailed, match="maximum"):
                site.lab.set("hall/psu/current", 8.2, wait="verified")
            site.lab.set("hall/psu/current", 5, wait="verified")
            reading(site.lab, "hall/psu/voltage", "bad:device_error")
            for fail, recover in [(server.freeze, server.thaw), (server.kill, server.start)]:
                fail()
                reading(site.lab, "hall/psu/current", "bad:")
                recover()
                reading(site.lab, "hall/psu/current")
