"""A run learns of a trip as soon as the safe value is written, even if the log is slow."""

import subprocess
from pathlib import Path

from forced_site import LEVEL, start_site, wait_for_lid
from harness import until
from rigging import good

import labkeeper

# Delays each sync of a process while the file that SLOW_FLAG names exists.
SLOW_SYNC = """
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int file) {
    if (access(getenv("SLOW_FLAG"), F_OK) == 0) {
        sleep(1);
    }
    return syscall(SYS_fdatasync, file);
}
"""


def test_output_is_in_doubt_between_the_safe_write_and_its_commit(tmp_path: Path) -> None:
    library = tmp_path / "slow_sync.so"
    flag = tmp_path / "slow"
    compiler = ["cc", "-shared", "-fPIC", "-x", "c", "-", "-o", str(library)]
    subprocess.run(compiler, input=SLOW_SYNC, text=True, check=True)

    # Several nodes would lose their leader to such slow disks.
    with (
        start_site(tmp_path, nodes=1, LD_PRELOAD=str(library), SLOW_FLAG=str(flag)) as site,
        labkeeper.connect(site.endpoints, timeout=60) as lab,
    ):
        good(lab, "hall/curve/state")
        wait_for_lid(lab, "healthy")
        run = lab.start_run("hall/curve")
        until(lambda: len(lab.load_run(run)) == 1, "the first row is stored")

        def output_in_doubt() -> str:
            call = lab._session.call("RunService/GetRun", device="curve", linearizable=True)
            status = lab._execute(call)
            return status.forced_output or status.unconfirmed_output

        until(lambda: not output_in_doubt(), "the owner confirms the output")

        flag.touch()
        lab.set("hall/rack/lid", 1)
        until(lambda: lab.measure(LEVEL).value == 0, "the level is safe")
        assert output_in_doubt() == LEVEL
        flag.unlink()


def test_output_is_in_doubt_at_once_if_its_owner_does_not_answer(tmp_path: Path) -> None:
    with start_site(tmp_path) as site, labkeeper.connect(site.endpoints, timeout=60) as lab:
        good(lab, "hall/curve/state")
        wait_for_lid(lab, "healthy")
        run = lab.start_run("hall/curve")
        until(lambda: len(lab.load_run(run)) == 1, "the first row is stored")

        owner = site.owner("hall")
        other = next(node for node in site.nodes.values() if node is not owner)
        with labkeeper.connect(other.endpoint, timeout=60) as observer:
            # The log shows a silent owner only after half its lease, which is 5 s.
            owner.freeze()
            call = observer._session.call("RunService/GetRun", device="curve", linearizable=True)
            status = observer._execute(call)
            owner.thaw()

        assert status.unconfirmed_output == LEVEL
