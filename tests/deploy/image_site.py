"""Follows the guide "Run in a container" on three hosts, which are network namespaces. Needs root.

Usage: unshare --net --pid --fork --mount-proc python3 image_site.py IMAGE.oci.tar
"""

import json
import re
import shutil
import subprocess

import yaml
from containers import COMPOSE, Container, run_with_image, stop

GUIDE = (COMPOSE.parents[1] / "docs/guides/containers.md").read_text()
SERVICE = yaml.safe_load((COMPOSE / "node/compose.yml").read_text())["services"]["node"]
ADDRESSES = {"lab-a": "10.1.0.5", "lab-b": "10.1.0.6", "lab-c": "10.1.0.7"}
PASSWORD = "correct horse battery staple"
TAG = "cryo/chiller-1/temperature_setpoint"


def ip(command):
    subprocess.check_call(["ip", *command.split()])


class Host:
    def __init__(self, work_dir, name):
        self.work_dir, self.name, self.project = work_dir, name, work_dir / name
        self.node = None

        ip(f"netns add {name}")
        ip(f"link add {name} master lab up type veth peer eth0 netns {name}")
        ip(f"-n {name} address add {ADDRESSES[name]}/24 dev eth0")
        ip(f"-n {name} link set eth0 up")
        ip(f"-n {name} link set lo up")

        self.project.mkdir()
        text = (COMPOSE / "node/node.toml").read_text().replace("lab-a", name)
        text = re.sub(r"(?m)^((?:grpc|http) = .*)10\.1\.0\.5", rf"\g<1>{ADDRESSES[name]}", text)
        (self.project / "node.toml").write_text(text)

    def up(self):
        """Replaces the container, as `docker compose up` does for a new image."""
        if self.node:
            stop(self.node)
        self.container = Container(self.work_dir, SERVICE, self.project, self.project, self.name)
        self.node = self.container.start()


def follow(heading, hosts):
    section = GUIDE.split(f"## {heading}\n")[1].split("\n## ")[0]
    steps = re.findall(r"(?m)^(lab-.)# docker compose (.*)$", section)
    assert steps, heading

    code = None
    for name, command in steps:
        host = hosts[name]
        if command == "up --detach --wait":
            host.up()
            host.container.wait_until_healthy()
            continue

        args = command.removeprefix("exec node labkeeper ").replace("CODE", code or "CODE")
        output = host.container.run(args, typed=PASSWORD + "\n")
        if args == "cluster invite":
            code = re.search(r"lkj_\S+", output)[0]


def main(work_dir):
    subprocess.check_call(["mount", "-t", "tmpfs", "tmpfs", "/run"])
    ip("link add lab up type bridge")
    ip("address add 10.1.0.1/24 dev lab")
    hosts = {name: Host(work_dir, name) for name in ADDRESSES}
    for host in hosts.values():
        host.up()
    for host in hosts.values():
        host.container.run("setup --no-join")

    follow("Initialize the site", hosts)

    # The admin's own computer, which also runs the simulated devices.
    computer = Container(work_dir, SERVICE | {"volumes": []}, COMPOSE, work_dir)
    computer.service |= {"environment": {"LABKEEPER_ENDPOINTS": "10.1.0.5:7600"}}
    site = (COMPOSE.parent / "demo/site.toml").read_text().replace("127.0.0.1", "10.1.0.1")
    (computer.root / "site.toml").write_text(site)
    devices = computer.start("sim --site /site.toml")
    assert computer.start("site apply /site.toml --yes").wait(60) != 0, "no login is needed"

    shutil.copy(hosts["lab-a"].project / "data/keys/ca.crt", computer.root / "ca.crt")
    (computer.root / "ca.crt").chmod(0o644)
    computer.service["environment"] |= {"LABKEEPER_CA_FILE": "/ca.crt"}
    computer.run("login ann", typed=PASSWORD + "\n")
    computer.run("site apply /site.toml --yes")
    computer.run(f"set {TAG} 12.5 --wait verified --timeout 30s")

    follow("Upgrade the image", hosts)

    computer.run(f"set {TAG} 13.5 --wait verified --timeout 30s")
    status = json.loads(computer.run("cluster status --json"))
    assert [node["name"] for node in status["nodes"]] == list(ADDRESSES)
    for host in hosts.values():
        host.container.run("health")

    for process in [*(host.node for host in hosts.values()), devices]:
        stop(process)


run_with_image(main)
