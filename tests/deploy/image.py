"""Runs deploy/compose from the image without a container engine: umoci unpacks it, and each service
is a chroot. Needs root.

Usage: unshare --net --pid --fork --mount-proc python3 image.py IMAGE.oci.tar
"""

import json
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import yaml

COMPOSE = Path(__file__).parents[2] / "deploy/compose"
SERVICES = yaml.safe_load((COMPOSE / "compose.yml").read_text())["services"]


def start(work_dir, name, args=None):
    service, root = SERVICES[name], work_dir / name / "rootfs"
    if not root.exists():
        subprocess.check_call(
            ["umoci", "unpack", "--image", f"{work_dir}:{service['image']}", work_dir / name]
        )
        (root / "dev").mkdir()
        subprocess.check_call(["cp", "-a", "/dev/null", root / "dev"])
        (root / "proc").mkdir()
        subprocess.check_call(["mount", "-t", "proc", "proc", root / "proc"])
        for source, target, *_ in (
            volume.split(":") for volume in service["volumes"] if volume.startswith(".")
        ):
            shutil.copy(COMPOSE / source, root / target[1:])
    process = json.loads((work_dir / name / "config.json").read_text())["process"]
    assert process["user"]["uid"] == (root / "var/lib/labkeeper").stat().st_uid == 65532
    program, *default_args = process["args"]
    args = (args or service.get("command", "")).split() or default_args
    environment = dict(pair.split("=") for pair in process["env"]) | service.get("environment", {})
    return subprocess.Popen(
        [shutil.which("chroot"), "--userspec=65532:65532", root, program, *args], env=environment
    )


def main(work_dir):
    subprocess.check_call(["ip", "link", "set", "lo", "up"])
    subprocess.check_call(["tar", "-C", work_dir, "-xf", sys.argv[1]])
    annotations = json.loads((work_dir / "index.json").read_text())["manifests"][0]["annotations"]
    assert (
        annotations["io.containerd.image.name"] == "docker.io/library/" + SERVICES["lab-a"]["image"]
    )
    # The second iteration simulates a `compose up` after a `compose stop`.
    for value in (12.5, 13.5):
        running = [start(work_dir, name) for name in ("devices", "lab-a", "lab-b", "lab-c")]
        for name in ("found", "join-b", "join-c", "declare"):
            assert start(work_dir, name).wait(60) == 0, name
        # Wait for the health check as an engine does. A node that has just started forwards
        # commands before it reports ready.
        deadline = time.monotonic() + 10
        while start(work_dir, "lab-c", "health").wait(10) != 0:
            assert time.monotonic() < deadline, "lab-c does not become healthy"
            time.sleep(0.2)
        assert (
            start(
                work_dir,
                "lab-c",
                f"set cryo/chiller-1/temperature_setpoint {value} --wait verified --timeout 30s",
            ).wait(60)
            == 0
        )
        assert start(work_dir, "lab-c", "health").wait(10) == 0
        for process in reversed(running):
            process.terminate()
            assert process.wait(15) == 0


with tempfile.TemporaryDirectory() as folder:
    subprocess.check_call(["mount", "-t", "tmpfs", "tmpfs", folder])
    try:
        main(Path(folder))
    finally:
        subprocess.check_call(["umount", "--lazy", folder])
