"""The package as users install it: in an empty environment, outside the checkout."""

import sys
import tomllib
import venv
import zipfile

import pytest
from harness import ROOT
from wheel_building import copy_checkout, run

import labkeeper

pytestmark = [pytest.mark.timeout(600), pytest.mark.usefixtures("lab")]

FIRST_SCRIPT = """
import sys, labkeeper
assert labkeeper.__file__.startswith(sys.prefix)
assert not {"asyncio", "ssl", "numpy", "qtpy"} & sys.modules.keys()
lab = labkeeper.connect()
print(lab.set("furnace/rack/level", 2, wait="verified").state, next(lab.watch("**"))["furnace/rack/level"].unit)
try:
    lab.get("**").to_pandas()
except ImportError as error:
    print(error)
"""  # noqa: E501


def install_and_connect(site, directory, *requirements):
    venv.create(directory / "empty")
    python = directory / "empty/bin/python"
    run(
        sys.executable,
        "-m",
        "pip",
        "--python",
        python,
        "install",
        "--no-compile",
        *requirements,
        cwd=directory,
    )
    assert {path.name.split("-")[0] for path in directory.glob("empty/lib/*/*/*.dist-info")} == {
        "labkeeper",
        "h11",
        "protobuf",
        "tomlkit",
    }
    output = run(python, "-I", "-c", FIRST_SCRIPT, cwd=directory, env=site.env)
    assert output == "verified V\nto_pandas() needs pandas: pip install 'labkeeper[pandas]'\n"


@pytest.fixture
def checkout(tmp_path):
    return copy_checkout(tmp_path)


def test_wheel_from_the_sdist_is_pure_and_works_with_the_oldest_dependencies(
    site, checkout, tmp_path
):
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    assert labkeeper.__version__ == version
    build = (sys.executable, "-m", "hatchling", "build", "-d", tmp_path, "-t")
    run(*build, "sdist", cwd=checkout / "python")
    run("tar", "xf", f"labkeeper-{version}.tar.gz", cwd=tmp_path)
    run(*build, "wheel", cwd=tmp_path / f"labkeeper-{version}")
    wheel = tmp_path / f"labkeeper-{version}-py3-none-any.whl"
    assert {"py.typed", "LICENSE-MIT"} <= {
        name.rpartition("/")[2] for name in zipfile.ZipFile(wheel).namelist()
    }
    install_and_connect(site, tmp_path, wheel, "protobuf==4.25.*", "h11==0.14.*", "tomlkit==0.12.*")


def test_package_installs_from_a_git_url(site, checkout, tmp_path):
    for arguments in (["init", "-q"], ["add", "."], ["commit", "-qm", "all"]):
        run(
            "git",
            "-c",
            "user.name=test",
            "-c",
            "user.email=test@example.org",
            *arguments,
            cwd=checkout,
        )
    install_and_connect(site, tmp_path, f"git+{checkout.as_uri()}#subdirectory=python")
