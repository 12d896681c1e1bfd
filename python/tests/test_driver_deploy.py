"""`driver deploy` and the installation behind it: lock files, data files, git dependencies and
shared packages.
"""

import json
import os
import random
import re
import site as site_module
import subprocess
import sys
from types import SimpleNamespace

import pytest
from computer import Computer
from conftest import LONG_LEASE
from harness import PROGRAM, ROOT, Site
from rigging import HEAD, SourceMeter, good, serving, tool
from wheel_building import write_wheel

import labkeeper
from labkeeper.driver._authoring._new import write_project
from labkeeper.driver._code import Code
from labkeeper.driver._deployment import _deploy, _install, _lock, _remote
from labkeeper.driver._execution._port import ConfigError

# Runs the command like sshd does, in a shell and with the host's own environment. A file HOST.down
# makes the host unreachable.
SSH = """#!/bin/sh
while [ "$1" != -- ]; do shift; done
if [ -e "$HOSTS/$2.down" ]; then echo "ssh: connect to host $2 port 22: Connection refused" >&2; exit 255; fi
cd "$HOSTS" && exec env -i PATH="$PATH" LABKEEPER_DRIVERS="$HOSTS/$2" sh -c "$3"
"""  # noqa: E501
# A build backend without dependencies, for a package that is built from git.
BACKEND = """
import shutil
def build_wheel(directory, *_, **__):
    shutil.copy("library-1-py3-none-any.whl", directory)
    return "library-1-py3-none-any.whl"
"""


def test_wrapped_class_reaches_a_verified_setpoint_on_three_nodes_in_two_commands(tmp_path):
    hosts, programs = tmp_path / "hosts", tmp_path / "bin"
    hosts.mkdir()
    programs.mkdir()
    (programs / "ssh").write_text(SSH)
    (programs / "ssh").chmod(0o755)
    (programs / "labkeeper").symlink_to(PROGRAM)
    # This wheel points to the PyMeasure of the tests, so that nothing is downloaded.
    write_wheel(
        tmp_path / "wheels", "pymeasure", "0.16.0", {"tests.pth": site_module.getsitepackages()[0]}
    )
    path = f"{programs}:{os.path.dirname(sys.executable)}:{os.environ['PATH']}"
    site = Site(
        tmp_path,
        HEAD,
        node_toml=LONG_LEASE,
        env={"PATH": path, "HOSTS": str(hosts), "LABKEEPER_PYTHON": sys.executable},
    )
    for node in site.nodes.values():
        with (node.dir / "node.toml").open("a") as file:
            file.write(f'[drivers]\ndir = "{hosts / node.name}"\n')
    page = (ROOT / "docs/guides/python-instruments.md").read_text()
    wrap, deploy = re.findall(r"(?m)^\$ (.*)", page)[:2]

    def run(line, status=0):
        env = site.env | {"LABKEEPER_DRIVERS": str(hosts / "lab-a")}
        result = subprocess.run(
            line,
            shell=True,
            cwd=tmp_path,
            env=env,
            capture_output=True,
            text=True,
            stdin=subprocess.DEVNULL,
        )
        assert result.returncode == status, result.stdout + result.stderr
        return result.stdout + result.stderr

    with (
        serving(SourceMeter) as instrument,
        site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        deploy = (
            deploy.replace("10.1.0.7:5025", instrument.address)
            + " --wheels wheels --ssh lab-b=lab-b --ssh lab-c=lab-c"
        )
        run(wrap)
        (hosts / "lab-c.down").touch()
        assert re.search(
            r"the site was not changed.*\n  lab-c: ssh: .* Connection refused",
            run(deploy, status=1),
        )
        assert site.json("site", "show")["version"] == 1
        (hosts / "lab-c.down").unlink()
        assert re.search(
            r"(?s)lab-a has it, lab-b has it, lab-c has it\n.*applied as version 2", run(deploy)
        )
        good(lab, "hall/smu/source_voltage")
        assert lab.measure("hall/smu/current").is_good
        assert lab.set("hall/smu/source_voltage", 1 / 3, wait="verified").state == "verified"
        assert instrument.twin.volts == 0.333333
        assert lab.set("hall/smu/source_voltage", 211, check=False).error.code == "LAB3005"
        stale = run(
            f"labkeeper site apply {tmp_path / 'site.toml'} --yes --base-version 1", status=1
        )
        assert "has version 2, not 1" in stale


def test_program_is_reported_as_deployed_only_when_it_has_started(tmp_path):
    recipe = tmp_path / "recipe.txt"
    (program := tmp_path / "soak.py").write_text(
        "from labkeeper.program import Program\nclass Soak(Program):\n"
        f"    def __init__(self): open({str(recipe)!r}).close()\n"
        "    def run(self, lab): pass\n"
    )
    env = {"LABKEEPER_PYTHON": sys.executable, "LABKEEPER_DRIVERS": str(tmp_path / "drivers")}
    with Site(tmp_path, HEAD, nodes=1, node_toml=LONG_LEASE, env=env, closed=True) as site:
        with pytest.raises(
            AssertionError, match=r"(?s)hall/soak is configured, but does not start: .*recipe.txt"
        ):
            site.cli("driver", "deploy", program, "--segment", "hall")

        recipe.touch()
        node = site.leader()
        node.kill()
        node.start()
        # Without the program `labkeeper`, the command uses the API.
        again = subprocess.run(
            [sys.executable, "-m", "labkeeper.driver", "deploy", program],
            env=site.env,
            capture_output=True,
            text=True,
        )
        assert (again.returncode, "hall/soak has started" in again.stdout) == (0, True), (
            again.stderr
        )


def test_python_alone_deploys_a_site_file_to_the_nodes(tmp_path):
    pc, drivers = Computer(tmp_path / "pc"), str(tmp_path / "drivers")
    with Site(
        tmp_path, HEAD, nodes=1, node_toml=LONG_LEASE, env={"LABKEEPER_DRIVERS": drivers}
    ) as site:
        options = [
            "--endpoint",
            site.endpoints,
            "--into",
            drivers,
            "--site",
            "site.toml",
            "--segment",
            "hall",
            "--link",
            "own",
        ]
        command = [
            "driver",
            "deploy",
            pc.write_driver(),
            *options,
            "--set",
            f"instrument={pc.instrument}",
        ]
        (pc.dir / "site.toml").write_text(HEAD.replace("failback", "failbak"), "utf-16")
        assert re.search("site.toml:3.*failbak", pc.run(*command, status=1))
        (pc.dir / "site.toml").write_text(HEAD, "utf-16")
        assert re.search(r"(?s)lab-a has it\n.*applied as version 2", pc.run(*command))
        assert "no changes" in pc.run(*command)
        with labkeeper.connect(site.endpoints, timeout=60) as lab:
            good(lab, "hall/heater/power")
            lab.set("hall/heater/power", 7, wait="verified")
    assert pc.writes() == [7]


def test_deploy_waits_until_each_node_itself_has_found_the_code(monkeypatch):
    class Cli:
        def nodes(self):
            return {"lab-a": {"drivers": ["1"]}, "lab-b": {"drivers": ["2"]}}

    monkeypatch.setattr(_deploy, "REPORT_S", 0)
    _deploy.await_reports(Cli(), ["lab-a"], "1")
    with pytest.raises(_deploy.DeployFailed, match=r"not changed: lab-b did not find .* --into"):
        _deploy.await_reports(Cli(), ["lab-a", "lab-b"], "1")


@pytest.mark.parametrize(
    ("quality", "is_in_progress"), [("good", True), ("bad:comm_failure", False)]
)
def test_run_that_is_starting_counts_as_in_progress_unless_its_process_is_down(
    quality, is_in_progress
):
    setpoints = {"hall/soak/running": True, "hall/soak/progress": "done 1"}
    site = SimpleNamespace(setpoint=setpoints.get, qualities=lambda _: {"running": (quality, "")})
    assert (
        _deploy.has_run_in_progress(site, "soak", {"segment": "hall", "tags": {"progress": {}}})
        == is_in_progress
    )


def test_nodes_are_reached_locally_or_at_their_address(monkeypatch):
    assert _remote.is_this_host("127.0.0.1")
    monkeypatch.setattr(_remote, "is_this_host", lambda host: host == "::1")
    addresses = {"a": "[::1]:7600", "b": "lab-b.example:7600", "c": "[::1]:7601", "d": "d:1"}
    nodes = {
        name: {"grpc": grpc, "role": "unreachable" if name == "d" else "follower", "drivers": []}
        for name, grpc in addresses.items()
    }
    assert _deploy.destinations(nodes, {"c": "ann@c"}, ["d"]) == {
        "a": None,
        "b": "lab-b.example",
        "c": "ann@c",
    }
    with pytest.raises(_deploy.DeployFailed, match="--skip d"):
        _deploy.destinations(nodes, {}, [])
    with pytest.raises(ConfigError, match="no node e"):
        _deploy.destinations(nodes, {}, ["e"])
    with pytest.raises(ConfigError, match="too old"):
        _deploy.destinations({"a": {}}, {}, [])


def test_names_and_paths_stay_text_in_ssh_commands():
    for seed in range(30):
        text = "".join(random.Random(seed).choices("a '\"$`;|&*~\\\n()-", k=12))
        options = _remote.Options(
            python=f"/{text}", into=text, sudo=False, again=False, ssh_config=None
        )
        *_, separator, destination, line = _remote.command("ann@lab-b", options)
        words = subprocess.check_output(["sh", "-c", f"printf '%s\\0' {line}"], text=True).split(
            "\0"
        )[:-1]
        assert (separator, destination, words[0], words[-1]) == (
            "--",
            "ann@lab-b",
            f"/{text}",
            f"--into={text}",
        ), seed
    for destination in ("-oProxyCommand=true", "a b", "a;b", "$(a)", "a\n"):
        with pytest.raises(ConfigError, match="not an SSH destination"):
            _remote.command(destination, options)


def test_data_files_are_installed_if_they_are_listed_and_named_if_they_are_not(tmp_path):
    folder = tmp_path / "gauge"
    write_project(
        folder,
        [],
        {
            "gauge.py": 'FILE = "calibration.csv"',
            "calibration.csv": "2.5",
            "README.md": "",
            "notes.txt": "",
        },
    )
    # The digest that 0.2.0 computes for these files.
    (folder / "requirements.txt").write_text("")
    assert Code(folder).digest() == "3b12f70942aac7dae7c0d2e22d582fc3"
    assert Code(folder).left_out() == ["calibration.csv", "notes.txt"]
    assert "the code mentions calibration.csv, which would not be installed" in tool(
        "deploy", folder, status=2
    )
    (folder / "tables/old").mkdir(parents=True)
    (folder / "tables/old/1.bin").write_bytes(b"\0\r\n")
    project = (folder / "pyproject.toml").read_text() + "[tool.labkeeper]\ndata = "
    (folder / "pyproject.toml").write_text(project + '["*.csv", "tables"]')
    assert "not installed with the driver: notes.txt;" in tool(
        "install", folder, "--into", tmp_path / "drivers"
    )
    installed = tmp_path / "drivers" / Code(folder).digest() / "code"
    assert (
        (installed / "calibration.csv").read_text(),
        (installed / "tables/old/1.bin").read_bytes(),
    ) == ("2.5", b"\0\r\n")
    (folder / "calibration.csv").write_text("2.6")
    assert Code(folder).digest() != installed.parent.name
    (tmp_path / "outside.csv").touch()
    for data in [
        '["../outside.csv"]',
        json.dumps([str(tmp_path / "outside.csv")]),
        '["missing.csv"]',
        '[""]',
        '"calibration.csv"',
        "[1]",
    ]:
        (folder / "pyproject.toml").write_text(project + data)
        with pytest.raises(ConfigError, match=r"tool\.labkeeper\.data"):
            Code(folder).digest()


def test_git_dependency_is_pinned_and_drivers_with_equal_locks_share_their_packages(
    tmp_path, monkeypatch
):
    repository, wheels, into = tmp_path / "library", tmp_path / "wheels", tmp_path / "drivers"
    write_wheel(wheels, "vendor", 1, {"vendor.py": ""})
    write_wheel(
        repository, "library", 1, {"library.py": "import vendor"}, "Requires-Dist: vendor\n"
    )
    (repository / "backend.py").write_text(BACKEND)
    (repository / "pyproject.toml").write_text(
        '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n'
    )
    git = (
        "git init -q -b main && git add . && git -c user.name=test -c user.email=test@example.org "
        "commit -qm one && git rev-parse HEAD"
    )
    commit = subprocess.check_output(git, shell=True, cwd=repository, text=True).strip()
    folders = [tmp_path / "first", tmp_path / "second"]
    for folder in folders:
        write_project(
            folder,
            [f"library @ git+{repository.as_uri()}@main", "labkeeper"],
            {f"{folder.name}.py": "import library"},
        )
        _lock.lock(Code(folder), wheels, upgrade=False)
    [hashed], [pinned] = _lock.split(_lock.requirements(_lock.read(folders[0])))
    assert hashed.startswith("vendor==1 --hash=sha256:") and pinned.endswith(f"@{commit}")
    monkeypatch.setattr(_lock, "find_uv", lambda: None)  # The other tests install with uv.
    _install.install(Code(folders[0]), into, wheels, again=False)
    assert "sharing the packages" in tool("install", folders[1], "--into", into)
    moved = into.rename(tmp_path / "moved")
    script = "import library; print(library.__file__)"
    files = {
        subprocess.check_output(
            [moved / Code(folder).digest() / "bin/python", "-I", "-c", script], text=True
        )
        for folder in folders
    }
    assert len(files) == 1 and files.pop().startswith(f"{moved}/packages-")
    with pytest.raises(ConfigError, match="names no full commit"):
        _lock.split([pinned.replace(commit, "main")])


def test_lock_is_rewritten_only_when_it_is_empty_or_its_dependencies_have_changed(tmp_path):
    folder, wheels = tmp_path / "oven", tmp_path / "wheels"

    def locked(dependencies, upgrade=False):
        (folder / "pyproject.toml").write_text(
            f'[project]\nname = "oven"\nversion = "1"\ndependencies = {json.dumps(dependencies)}'
        )
        _lock.lock(Code(folder), wheels, upgrade=upgrade)
        return [line.split()[0] for line in _lock.requirements(_lock.read(folder))]

    write_project(folder, [], {"oven.py": ""})
    write_wheel(wheels, "vendor", 1, {})
    assert locked(["vendor"]) == ["vendor==1"]
    write_wheel(wheels, "vendor", 2, {})
    write_wheel(wheels, "other", 1, {})
    assert locked(["vendor", "other"]) == ["other==1", "vendor==1"]
    assert locked(["vendor"], upgrade=True) == ["vendor==2"]
    with pytest.raises(ConfigError, match=r"cannot be locked.*uv has exited with status 1"):
        locked(["vendor==3"])
    (folder / "requirements.txt").write_text("vendor==1  # by hand", "utf-16")
    assert locked(["vendor"]) == ["vendor==1"]


def test_upgrade_does_not_empty_a_lock_file_from_another_tool(tmp_path):
    write_project(folder := tmp_path / "oven", [], {"oven.py": ""})
    (folder / "requirements.txt").write_text("vendor==1")
    with pytest.raises(ConfigError, match="lists no dependencies"):
        _lock.lock(Code(folder), tmp_path, upgrade=True)
    assert _lock.read(folder) == "vendor==1"


def test_comments_and_line_breaks_do_not_change_the_requirements_of_a_lock():
    lines = [
        "a==1 ; os_name == 'nt' --hash=sha256:1 --hash=sha256:2",
        f"b @ git+https://example.org/b@{'0' * 40}#subdirectory=b",
    ]
    for seed in range(100):
        rng = random.Random(seed)
        text = "".join(
            re.sub(" ", lambda _, rng=rng: rng.choice([" ", " \\\n   ", " \\\r\n"]), line)
            + rng.choice(["\n", " # c\n", "\r\n  # via d\n\n"])
            for line in lines
        )
        assert _lock.split(_lock.requirements(text)) == (lines[:1], lines[1:]), seed


def test_multimeter_example_has_a_current_lock_with_hashes():
    code = Code(ROOT / "python/examples/multimeter")
    text = _lock.read(code.folder)
    assert text.splitlines()[0] == _lock.HEADER + json.dumps(code.dependencies)
    assert (
        all("--hash=sha256:" in line for line in _lock.requirements(text))
        and "\npymeasure==" in text
    )


SWEEP = """\
from labkeeper.program import Kept, Procedure

class Sweep(Procedure):
    points = Kept(2)

    def run(self) -> None:
        for point in range(self.points):
            self.record(point=point)
"""


def test_procedure_is_deployed_only_into_the_directory_of_the_node(tmp_path):
    (source := tmp_path / "sweep.py").write_text(SWEEP)
    default, own = tmp_path / "default", tmp_path / "own"
    env = {"LABKEEPER_PYTHON": sys.executable, "LABKEEPER_DRIVERS": str(default)}
    node_toml = f'{LONG_LEASE}\n[drivers]\ndir = "{own}"\n'

    with (
        Site(tmp_path, HEAD, nodes=1, node_toml=node_toml, env=env) as site,
        labkeeper.Lab(site.endpoints, timeout=60) as lab,
    ):
        with pytest.raises(AssertionError, match=f"nothing was installed.*pass --into {own}"):
            site.cli("driver", "deploy", source, "--segment", "hall")

        # Without the program `labkeeper`, the command uses the API.
        alone = subprocess.run(
            [sys.executable, "-m", "labkeeper.driver", "deploy", source, "--segment=hall"],
            env=site.env | {"PATH": os.defpath},
            capture_output=True,
            text=True,
        )
        assert (alone.returncode, f"pass --into {own}" in alone.stderr) == (1, True), alone.stderr
        assert not default.exists()

        default.symlink_to(own)
        own.mkdir()
        assert "hall/sweep has started" in site.cli("driver", "deploy", source, "--segment", "hall")

        run = lab.wait_run(lab.start_run("hall/sweep", {"points": 3}), "2min")
        assert lab.load_run(run)["point"].tolist() == [0, 1, 2]
        assert (run.empty_cells, run.unsettled_rows) == (0, 0)


def install_here(folder, monkeypatch, origin):
    info = folder / "vendor-1.dist-info"
    info.mkdir(parents=True)
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: vendor\nVersion: 1\n")
    (info / "direct_url.json").write_text(json.dumps({"url": "file:///src/vendor", **origin}))
    monkeypatch.syspath_prepend(folder)
    return info


@pytest.mark.parametrize("dependency", ["vendor", "outer"])
@pytest.mark.parametrize(
    "origin",
    [
        {"dir_info": {"editable": True}},
        {"archive_info": {"hashes": {"sha256": "0" * 64}}},
        {"vcs_info": {"vcs": "git", "commit_id": "1" * 40}},
    ],
)
def test_release_never_replaces_a_package_from_elsewhere(tmp_path, monkeypatch, dependency, origin):
    write_wheel(wheels := tmp_path / "wheels", "vendor", 1, {})
    write_wheel(wheels, "outer", 1, {}, "Requires-Dist: vendor\n")
    write_project(folder := tmp_path / "oven", [dependency], {"oven.py": ""})
    info = install_here(tmp_path / "packages", monkeypatch, origin)

    with pytest.raises(ConfigError, match="vendor is installed here from file:///src/vendor"):
        _lock.lock(Code(folder), wheels, upgrade=False)

    # The remedy: the same wheel here and on the site.
    same = {"url": next(wheels.glob("vendor*")).as_uri(), "archive_info": {}}
    (info / "direct_url.json").write_text(json.dumps(same))
    _lock.lock(Code(folder), wheels, upgrade=False)


def test_wheels_need_only_the_packages_of_one_machine(tmp_path):
    needs = [("maconly", "sys_platform == 'darwin'"), ("newer", "python_version >= '3.30'")]
    metadata = "".join(f"Requires-Dist: {name}; {marker}\n" for name, marker in needs)
    write_wheel(wheels := tmp_path / "wheels", "vendor", 1, {}, metadata)
    write_project(folder := tmp_path / "oven", ["vendor"], {"oven.py": ""})

    _lock.lock(Code(folder), wheels, upgrade=False)
    assert [line.split()[0] for line in _lock.requirements(_lock.read(folder))] == ["vendor==1"]
