"""How a node starts the processes of its Python devices: forked, a few at a time, and through the
launcher.
"""

import contextlib
import os
import shutil
import signal
import socket
from itertools import accumulate
from pathlib import Path

import pytest
from conftest import LONG_LEASE
from harness import PROGRAM, Site, until
from rigging import HEAD, good, running, seen, state_of, tool
from wheel_building import write_wheel

import labkeeper
from labkeeper.driver._authoring._new import write_project
from labkeeper.driver._code import Code
from labkeeper.driver._deployment import _lock

CODE = """
import os, random, subprocess, sys, time
from pathlib import Path
from labkeeper.driver import Driver, tag

class Probe(Driver):
    def __init__(self, diary="", name="", computes_s=0.0, waits_for=0):
        self.drawn = random.random()
        if not diary:
            return

        self.note(diary, f"begin {name}")
        end = time.process_time() + computes_s
        while time.process_time() < end:
            pass
        while Path(diary).read_text().count("begin") < waits_for:
            time.sleep(0.1)
        self.note(diary, f"end {name}")

    def note(self, diary, line):
        with open(diary, "a") as file:
            print(line, file=file)

    @tag
    def pid(self) -> int:
        return os.getpid()

    @tag
    def lot(self) -> float:
        return self.drawn

    @tag
    def hooked_in(self) -> int:
        return sys.vendor_hook_pid

    @tag
    def daemon(self) -> int:
        if not hasattr(self, "helper"):
            self.helper = subprocess.Popen(["sleep", "600"], start_new_session=True)
        return self.helper.pid

    @tag
    def hoard(self) -> int:
        return 0

    @hoard.write
    def write_hoard(self, mebibytes):
        self.hoarded = b"x" * (mebibytes << 20)

    @tag
    def heater(self) -> int:
        return 0

    @heater.write
    def write_heater(self, value):
        pass
"""
HOOK = "import os, sys; sys.vendor_hook_pid = os.getpid()\n"
TAGS = {
    "pid": 'type = "i64"',
    "lot": 'type = "f64"',
    "hooked_in": 'type = "i64"',
    "daemon": 'type = "i64"',
    "hoard": 'type = "i64"\naccess = "rw"',
    "heater": 'type = "i64"\naccess = "rw"\nlimits = { min = 0, max = 9 }\nsafe = 0',
}
LAUNCHER = '[drivers]\nlauncher = "../sock"'
# Runs a command in the control group that precedes it.
JOIN_GROUP = ["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"']
FORK_SERVER = "runtime/labkeeper/driver/_fork_server.py"


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """The environment of a driver with a vendor's package, whose .pth file runs code."""
    root = tmp_path_factory.mktemp("starts")
    write_wheel(root / "wheels", "vendor", 1, {"vendor.pth": HOOK})
    write_project(root / "probe", ["vendor"], {"probe.py": CODE})
    code = Code(root / "probe")
    _lock.lock(code, root / "wheels", upgrade=False)

    tool("install", code.folder, "--wheels", root / "wheels", "--into", root / "drivers")
    return root / "drivers" / code.digest()


@pytest.fixture
def start(tmp_path, installed):
    with contextlib.ExitStack() as stack:

        def start(text, node_toml="", drivers=installed.parent):
            env = {"LABKEEPER_DRIVERS": str(drivers)}
            site = Site(tmp_path, text, nodes=1, env=env, node_toml=f"{node_toml}\n{LONG_LEASE}")
            stack.enter_context(site)
            return site, stack.enter_context(labkeeper.Lab(site.endpoints, timeout=30))

        yield start


@pytest.fixture
def one_processor():
    """The node inherits this, and then starts one process at a time."""
    allowed = os.sched_getaffinity(0)
    os.sched_setaffinity(0, [max(allowed)])
    yield
    os.sched_setaffinity(0, allowed)


def probe(installed, name, tags=("pid",), **settings):
    pairs = ", ".join(f"{key} = {value!r}" for key, value in {"name": name, **settings}.items())
    device = f"""
        [devices.{name}]
        segment = "hall"
        driver = "python"
        code = "probe 1"
        digest = "{installed.name}"
        class = "Probe"
        link = "own"
        poll = "200ms"
        timeout = "20s"
        settings = {{ {pairs} }}
        """
    return device + "".join(f"[devices.{name}.tags.{tag}]\n{TAGS[tag]}\n" for tag in tags)


def two_probes(installed, tags=("pid",)):
    return HEAD + probe(installed, "a", tags) + probe(installed, "b", tags)


def pids(lab, names="ab"):
    return [good(lab, f"hall/{name}/pid") for name in names]


def parent_of(pid):
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()[1])


def restart(lab, name):
    """Kills a device's process, and returns the id of the next one."""
    [old] = pids(lab, [name])
    os.kill(old, signal.SIGKILL)
    return good(lab, f"hall/{name}/pid", lambda pid: pid != old)


def test_devices_of_one_code_are_forked_before_any_code_of_a_vendor_runs(start, installed):
    site, lab = start(two_probes(installed, ["pid", "lot", "hooked_in"]))
    first, second = pids(lab)

    assert parent_of(first) == parent_of(second) != site.nodes["lab-a"].process.pid
    assert [good(lab, f"hall/{name}/hooked_in") for name in "ab"] == [first, second]
    assert good(lab, "hall/a/lot") != good(lab, "hall/b/lot")
    # The standard streams and the port. Another descriptor would keep a neighbour's socket open.
    for pid in (first, second):
        assert sorted(os.listdir(f"/proc/{pid}/fd")) == ["0", "1", "2", "3"]

    server = parent_of(first)
    assert parent_of(restart(lab, "a")) == server
    assert "SIGKILL" in site.cli("tree")
    assert pids(lab, "b") == [second]

    site.apply(HEAD)
    until(lambda: state_of(server) == "Z", "the fork server has ended with its last device")


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP])
def test_devices_do_not_depend_on_their_fork_server(start, installed, fault):
    _, lab = start(two_probes(installed))
    first, second = pids(lab)
    server = parent_of(first)

    os.kill(server, fault)
    try:
        restart(lab, "a")
        assert parent_of(restart(lab, "a")) != server
        assert lab.measure("hall/b/pid").value == second
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(server, signal.SIGKILL)


def test_stopped_process_ends_with_its_node(start, installed):
    site, lab = start(two_probes(installed))
    first, _ = pids(lab)
    server = parent_of(first)

    os.kill(first, signal.SIGSTOP)
    site.nodes["lab-a"].kill()
    until(lambda: state_of(first) == state_of(server) == "Z", "nothing is left of the node")


@pytest.mark.parametrize("fork_server", [None, "raise SystemExit('damaged')"])
def test_runtime_that_cannot_fork_starts_in_a_new_interpreter(
    start, installed, tmp_path, fork_server
):
    drivers = shutil.copytree(installed.parent, tmp_path / "drivers", symlinks=True)
    module = drivers / installed.name / FORK_SERVER
    module.unlink()
    if fork_server:
        module.write_text(fork_server)

    site, lab = start(two_probes(installed, ["pid", "hooked_in"]), drivers=drivers)
    for name, pid in zip("ab", pids(lab), strict=True):
        assert parent_of(pid) == site.nodes["lab-a"].process.pid
        assert good(lab, f"hall/{name}/hooked_in") == pid


def test_few_start_at_a_time_and_the_devices_of_interlocks_first(
    one_processor, start, installed, tmp_path
):
    diary = tmp_path / "diary"
    settings = {"diary": str(diary), "computes_s": 0.3}
    ordinary = [f"a{number}" for number in range(7)]
    text = HEAD + "".join(probe(installed, name, **settings) for name in ordinary)
    text += probe(installed, "y-sensor", ["pid", "lot"], **settings)
    text += probe(installed, "z-heater", ["pid", "heater"], **settings)
    text += """
        [devices.sums]
        segment = "hall"
        driver = "computed"
        tags.percent.expr = "100 * hall/y-sensor/lot"

        [interlocks.heat]
        stage = "interlock"
        require = "hall/sums/percent >= 0"
        tags = ["hall/z-heater/heater"]
        max_age = "60s"
        """
    _, lab = start(text)
    pids(lab, [*ordinary, "y-sensor", "z-heater"])

    events = [line.split() for line in diary.read_text().splitlines()]
    order = [name for event, name in events if event == "begin"]
    starting = accumulate(1 if event == "begin" else -1 for event, _ in events)
    # Each priority has one turn. The first ordinary device takes its turn before the others ask.
    assert {"y-sensor", "z-heater"} <= set(order[:4]), order
    assert max(starting) <= 3, events


def test_driver_that_waits_in_its_constructor_delays_no_other(
    one_processor, start, installed, tmp_path
):
    """Each waits until all have begun. With full turns, the first would exceed its timeout."""
    diary = tmp_path / "diary"
    names = [f"a{number}" for number in range(9)]
    settings = {"diary": str(diary), "waits_for": len(names)}
    _, lab = start(HEAD + "".join(probe(installed, name, **settings) for name in names))

    pids(lab, names)
    assert diary.read_text().count("begin") == len(names)


@contextlib.contextmanager
def launcher_socket(tmp_path, installed):
    """Takes the role of labkeeper-drivers.socket. Yields a function that starts the next unit."""
    with (
        socket.create_server(str(tmp_path / "sock"), family=socket.AF_UNIX) as listener,
        contextlib.ExitStack() as units,
    ):
        listener.settimeout(60)

        def start_unit(*wrapper, **variables):
            env = os.environ | {"LABKEEPER_DRIVERS": str(installed.parent)} | variables
            with listener.accept()[0] as connection:
                unit = running(*wrapper, PROGRAM, "driver", "keep", stdin=connection, env=env)
                return units.enter_context(unit)

        yield start_unit


def test_launcher_without_control_groups_runs_one_unit_for_each_device(start, installed, tmp_path):
    site, lab = start(HEAD + probe(installed, "a", ["pid", "heater"]), LAUNCHER)
    seen(lab, "hall/a/pid", lambda reading: "is labkeeper-drivers.socket running?" in reading.why)

    with launcher_socket(tmp_path, installed) as start_unit:
        assert start_unit().wait(60) == 0
        unit = start_unit()
        [pid] = pids(lab, "a")
        assert parent_of(pid) == unit.pid
        lab.set("hall/a/heater", 0, wait="verified")

        site.apply(HEAD)
        assert (unit.wait(60), state_of(pid)) == (0, "Z")


@pytest.fixture
def unit_cgroup(tmp_path):
    """An empty control group below this process's own, like that of a unit."""
    own = Path("/proc/self/cgroup").read_text().rpartition("0::/")[2].strip()
    mounts = map(Path, ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"])
    mount = next((mount for mount in mounts if (mount / "cgroup.controllers").exists()), None)
    if not mount or not os.access(mount / own, os.W_OK):
        pytest.skip("unsupported: it needs a writable cgroup v2")

    group = mount / own / f"labkeeper-test-{os.getpid()}"
    group.mkdir()
    yield group

    (group / "cgroup.kill").write_text("1")
    until(lambda: "populated 0" in (group / "cgroup.events").read_text(), "the group is empty")
    for folder, _, _ in os.walk(group, topdown=False):
        os.rmdir(folder)


def cgroup_of(pid):
    return Path(f"/proc/{pid}/cgroup").read_text().rpartition("/")[2].strip()


def test_memory_limit_ends_only_its_device_and_is_named(unit_cgroup, start, installed, tmp_path):
    if not (unit_cgroup / "memory.max").exists():
        pytest.skip("unsupported: it needs the memory controller of cgroup v2")
    (unit_cgroup / "memory.swap.max").write_text("0")

    with launcher_socket(tmp_path, installed) as start_unit:
        site, lab = start(two_probes(installed, ["pid", "hoard"]), LAUNCHER)
        start_unit(*JOIN_GROUP, unit_cgroup, LABKEEPER_DRIVER_MEMORY_MAX="64M")
        first, second = pids(lab)

        lab.set("hall/a/hoard", 200, expires="2s")
        good(lab, "hall/a/pid", lambda pid: pid != first)
        assert "ran out of memory, with a limit of 64 MiB" in site.cli("tree")
        assert lab.measure("hall/b/pid").value == second


def test_limit_that_cgroup_v2_cannot_apply_gives_each_device_a_unit(
    unit_cgroup, start, installed, tmp_path
):
    if (unit_cgroup / "memory.max").exists():
        pytest.skip("unsupported: it needs a cgroup v2 without the memory controller")

    with launcher_socket(tmp_path, installed) as start_unit:
        _, lab = start(HEAD + probe(installed, "a"), LAUNCHER)
        assert start_unit(*JOIN_GROUP, unit_cgroup, LABKEEPER_DRIVER_MEMORY_MAX="64M").wait(60) == 0
        unit = start_unit(*JOIN_GROUP, unit_cgroup, LABKEEPER_DRIVER_MEMORY_MAX="64M")

        [pid] = pids(lab, "a")
        assert (parent_of(pid), cgroup_of(pid)) == (unit.pid, unit_cgroup.name)


def test_one_unit_forks_all_devices_and_keeps_them_apart(unit_cgroup, start, installed, tmp_path):
    in_group = [*JOIN_GROUP, unit_cgroup]
    with launcher_socket(tmp_path, installed) as start_unit:
        site, lab = start(two_probes(installed, ["pid", "daemon"]), LAUNCHER)
        unit = start_unit(*in_group, LABKEEPER_DRIVER_MEMORY_MAX="max")
        first, second = pids(lab)

        assert parent_of(first) == parent_of(second)
        assert parent_of(parent_of(first)) == unit.pid
        assert [cgroup_of(first), cgroup_of(second)] == [f"driver-{first}", f"driver-{second}"]

        # A child in another session is outside the process group.
        daemons = [good(lab, f"hall/{name}/daemon") for name in "ab"]
        restart(lab, "a")
        until(lambda: state_of(daemons[0]) == "Z", "the daemon has ended with its device")
        until(lambda: not (unit_cgroup / f"driver-{first}").exists(), "its group is removed")
        assert state_of(daemons[1]) != "Z"

        # A frozen unit is replaced for new processes, and keeps those that it has.
        os.kill(unit.pid, signal.SIGSTOP)
        site.apply(site.text + probe(installed, "c"))
        (unit_cgroup / "second").mkdir()
        in_group[-1] = unit_cgroup / "second"
        start_unit(*in_group, LABKEEPER_DRIVER_MEMORY_MAX="max")
        pids(lab, "c")
        assert lab.measure("hall/b/pid").value == second

        # systemd ends all processes of a unit whose main process has died.
        (unit_cgroup / "cgroup.kill").write_text("1")
        unit.wait(60)
        (unit_cgroup / "third").mkdir()
        in_group[-1] = unit_cgroup / "third"
        unit = start_unit(*in_group, LABKEEPER_DRIVER_MEMORY_MAX="max")
        good(lab, "hall/b/pid", lambda pid: pid != second)

        site.nodes["lab-a"].kill()
        assert unit.wait(60) == 0
