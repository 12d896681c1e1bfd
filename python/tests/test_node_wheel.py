"""Both wheels in an empty environment outside the checkout, which is not activated. No Rust is on
the PATH.

`make test-all` packs the debug program and one page as the manual. `make wheel-test` sets
$LABKEEPER_WHEELS to the wheels of `make wheel`.
"""

import json
import os
import re
import runpy
import shlex
import socket
import subprocess
import sys
import time
import tomllib
import venv
import zipfile
from pathlib import Path

import pytest
from harness import PROGRAM, ROOT, free_port, http, is_listening, until
from rigging import running
from wheel_building import copy_checkout, run

import labkeeper

PACKER = runpy.run_path(str(ROOT / "scripts/package/node_wheel.py"))
VERSION = labkeeper.__version__


@pytest.fixture
def wheels(tmp_path):
    if built := os.environ.get("LABKEEPER_WHEELS"):
        return ROOT / built
    (tmp_path / "sbom.json").write_text("{}")
    (tmp_path / "manual").mkdir()
    (tmp_path / "manual/index.html").write_text("<h1>Labkeeper manual</h1>")
    PACKER["pack"](
        Path(PROGRAM),
        tmp_path / "sbom.json",
        tmp_path / "manual",
        tmp_path / "dist",
        zipfile.ZIP_STORED,
    )
    # A build rewrites the generated files in its source tree, which other tests read.
    run(
        sys.executable,
        "-m",
        "hatchling",
        "build",
        "-d",
        tmp_path / "dist",
        "-t",
        "wheel",
        cwd=copy_checkout(tmp_path) / "python",
    )
    return tmp_path / "dist"


@pytest.mark.timeout(600)
def test_wheels_lead_to_a_measured_value(wheels, port, tmp_path):
    [node_wheel] = wheels.glob(f"labkeeper_node-{VERSION}-py3-none-manylinux_2_*.whl")
    names = {name.rpartition("/")[2] for name in zipfile.ZipFile(node_wheel).namelist()}
    assert {"LICENSE-MIT", "LICENSE-APACHE", "labkeeper.cdx.json"} <= names
    began = time.monotonic()
    venv.create(tmp_path / "empty", symlinks=True)
    python, program = tmp_path / "empty/bin/python", tmp_path / "empty/bin/labkeeper"
    wheel = f"{wheels}/labkeeper-{VERSION}-py3-none-any.whl[node]"
    env = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    run(
        sys.executable,
        "-m",
        "pip",
        "--python",
        python,
        "install",
        "--no-compile",
        "--find-links",
        wheels,
        wheel,
        cwd=tmp_path,
        env=env,
    )
    assert (
        "Labkeeper manual" in (tmp_path / "empty/share/doc/labkeeper/html/index.html").read_text()
    )
    options = {"cwd": tmp_path, "env": {"PATH": str(tmp_path / "nothing"), "HOME": str(tmp_path)}}
    assert json.loads(run(program, "--version", "--json", **options))["version"] == VERSION
    run(program, "driver", "new", "oven", **options)
    assert (tmp_path / "oven/oven.py").exists()

    with subprocess.Popen(
        [program, "demo", "--nodes", "1", "--base-port", str(port)],
        stdin=subprocess.DEVNULL,
        **options,
    ) as demo:
        try:
            script = (
                f"import labkeeper; print(labkeeper.connect('127.0.0.1:{port}', "
                "timeout=60).measure('furnace/psu-1/voltage').quality)"
            )

            def is_good():
                assert demo.poll() is None
                return (
                    subprocess.run(
                        [python, "-c", script], capture_output=True, text=True, **options
                    ).stdout
                    == "good\n"
                )

            until(is_good, "the demo has a value")
            print(f"from an empty venv to a measured value: {time.monotonic() - began:.1f} s")
            response, page = http(port + 80, "GET", "/")
            assert response.status == 200 and b"<script" in page
        finally:
            demo.terminate()
    plugins = (
        "from importlib.metadata import entry_points; print(*(point.value for point in "
        "entry_points(group='pytest11')))"
    )
    assert "labkeeper._pytest_site" in run(python, "-c", plugins, **options)
    found = (
        "from labkeeper.testing import _site; assert _site.DEMO.exists(); "
        "print(_site.find_program())"
    )
    assert run(python, "-c", found, **options).startswith(str(tmp_path / "empty"))
    follow_the_tutorial(python, program, port, tmp_path / "tutorial", options["env"])


def follow_the_tutorial(python, program, port, folder, env):
    """Takes the file and the commands from the page, and changes only their ports."""
    bath_port = free_port()
    page = (ROOT / "docs/start/first-instrument.md").read_text().replace("9999", str(bath_port))
    driver, script, more_methods = re.findall(r"(?s)```python3?\n(.*?)```", page)
    lewis, dev = (
        shlex.split(re.search(rf"(?m)^{start} (.*)", page)[1])
        for start in ("lewis", r"\$ labkeeper")
    )
    folder.mkdir()
    (folder / "bath.py").write_text(driver)
    options, output = {"cwd": folder, "env": env}, folder.with_name("dev.log")

    with (
        running(ROOT / "tests/.venv/bin/python", "-m", "lewis", *lewis, stderr=subprocess.DEVNULL),
        output.open("w") as log,
    ):
        until(lambda: is_listening(bath_port), "lewis listens")
        with running(program, *dev, "--port", port, stdout=log, stderr=log, **options) as process:
            until(
                lambda: process.poll() is not None or "temperature = 24 degC" in output.read_text(),
                "the first value is printed",
            )
            plot = re.search(
                r"live plot: http://127.0.0.1:(\d+)(/trends\?of=([\w/]+).*)", output.read_text()
            )
            assert plot, output.read_text()
            assert plot[2] in page and b"<script" in http(int(plot[1]), "GET", plot[2])[1]
            until(
                lambda: ",24,degC,,,good" in run(program, "history", plot[3], "--csv", **options),
                "the plot's tag is recorded",
            )
            assert run(python, "-c", script, **options) == "bench/bath/temperature = 24 degC\n"
            (folder / "bath.py").write_text(f"{driver}\n{more_methods}")
            until(lambda: "circulating = " in output.read_text(), "the saved file is loaded")
            run(
                program,
                "set",
                "bench/bath/circulating",
                "true",
                "--wait",
                "verified",
                "--timeout",
                "30s",
                **options,
            )
            process.terminate()
            assert process.wait() == 0, output.read_text()
        with socket.create_connection(("127.0.0.1", bath_port)) as bath:
            bath.sendall(b"IN_MODE_05\r")
            assert bath.makefile().readline() == "0\n"


def test_extra_pins_the_version_of_the_package():
    extras = tomllib.loads((ROOT / "python/pyproject.toml").read_text())["project"][
        "optional-dependencies"
    ]
    assert extras["node"] == [f"labkeeper-node=={VERSION}"]


def test_tag_names_the_newest_glibc_symbol_and_other_libraries_are_refused():
    platform_tag = PACKER["platform_tag"]
    headers = (
        "NEEDED libc.so.6\nNEEDED ld-linux-aarch64.so.1\n GLIBC_2.9\n GLIBC_2.34\n GLIBC_2.2.5\n"
    )
    assert platform_tag(headers, "aarch64-unknown-linux-gnu") == "manylinux_2_34_aarch64"
    with pytest.raises(SystemExit, match=r"libssl\.so\.3"):
        platform_tag(headers + "NEEDED libssl.so.3", "x86_64-unknown-linux-gnu")
    with pytest.raises(SystemExit, match="musl"):
        platform_tag("", "x86_64-unknown-linux-musl")
