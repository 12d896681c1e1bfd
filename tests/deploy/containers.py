"""Runs the services of a compose file without a container engine. umoci unpacks the image, and each
container is a chroot.
"""

import json
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

COMPOSE = Path(__file__).parents[2] / "deploy/compose"
USER = 65532


class Container:
    """A service's file system, with files from `project` and with its volumes in `volumes`."""

    def __init__(self, image_dir, service, project, volumes, network=None):
        bundle = Path(tempfile.mkdtemp(dir=image_dir)) / "bundle"
        subprocess.check_call(
            ["umoci", "unpack", "--image", f"{image_dir}:{service['image']}", bundle]
        )
        self.root = bundle / "rootfs"
        self.service = service
        self.network = network
        self.process = json.loads((bundle / "config.json").read_text())["process"]
        assert self.process["user"]["uid"] == USER
        assert (self.root / "var/lib/labkeeper").stat().st_uid == USER

        (self.root / "dev").mkdir()
        subprocess.check_call(["cp", "-a", "/dev/null", self.root / "dev"])
        (self.root / "proc").mkdir()
        subprocess.check_call(["mount", "-t", "proc", "proc", self.root / "proc"])

        for mount in service["volumes"]:
            source, target, *_ = mount.split(":")
            inside = self.root / target.removeprefix("/")
            if source.startswith("."):
                shutil.copy(project / source, inside)
                continue

            # An engine fills a new volume from the image, with the owner that it has there.
            volume = volumes / source
            if not volume.exists():
                subprocess.check_call(["cp", "-a", inside, volume])
            subprocess.check_call(["mount", "--bind", volume, inside])

    def start(self, args=None, **options):
        program, *default_args = self.process["args"]
        args = (args or self.service.get("command", "")).split() or default_args
        environment = dict(pair.split("=") for pair in self.process["env"])
        environment |= self.service.get("environment", {})

        command = [shutil.which("chroot"), f"--userspec={USER}:{USER}", self.root, program, *args]
        if self.network:
            command = [shutil.which("nsenter"), f"--net=/run/netns/{self.network}", *command]
        return subprocess.Popen(command, env=environment, text=True, **options)

    def run(self, args=None, typed=""):
        """Runs a command that must succeed, and returns its output."""
        process = self.start(args, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        output, _ = process.communicate(typed, timeout=120)
        print(output, end="", flush=True)
        assert process.returncode == 0, args or self.service
        return output

    def wait_until_healthy(self):
        deadline = time.monotonic() + 30
        while self.start("health").wait(10) != 0:
            assert time.monotonic() < deadline, "the node does not become healthy"
            time.sleep(0.2)


def stop(process):
    process.terminate()
    assert process.wait(15) == 0


def run_with_image(test):
    """Calls `test` with a folder in memory that has the image of the command line."""
    subprocess.check_call(["ip", "link", "set", "lo", "up"])
    with tempfile.TemporaryDirectory() as folder:
        subprocess.check_call(["mount", "-t", "tmpfs", "tmpfs", folder])
        try:
            subprocess.check_call(["tar", "-C", folder, "-xf", sys.argv[1]])
            test(Path(folder))
        finally:
            subprocess.check_call(["umount", "--lazy", folder])
