"""Runs the trial setup in deploy/compose from the image. Needs root.

Usage: unshare --net --pid --fork --mount-proc python3 image.py IMAGE.oci.tar
"""

import json

import yaml
from containers import COMPOSE, Container, run_with_image, stop

SERVICES = yaml.safe_load((COMPOSE / "compose.yml").read_text())["services"]


def main(work_dir):
    annotations = json.loads((work_dir / "index.json").read_text())["manifests"][0]["annotations"]
    assert (
        annotations["io.containerd.image.name"] == "docker.io/library/" + SERVICES["lab-a"]["image"]
    )
    containers = {
        name: Container(work_dir, service, COMPOSE, work_dir) for name, service in SERVICES.items()
    }
    lab_c = containers["lab-c"]

    # The second iteration simulates a `compose up` after a `compose stop`.
    for value in (12.5, 13.5):
        running = [containers[name].start() for name in ("devices", "lab-a", "lab-b", "lab-c")]
        for name in ("found", "join-b", "join-c", "declare"):
            containers[name].run()

        # A node that has just started forwards commands before it reports ready.
        lab_c.wait_until_healthy()
        lab_c.run(f"set cryo/chiller-1/temperature_setpoint {value} --wait verified --timeout 30s")
        lab_c.run("health")

        for process in reversed(running):
            stop(process)


run_with_image(main)
