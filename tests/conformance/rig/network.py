"""Two switches, one between the nodes and one to the devices. Each node's machine is a network
namespace with a cable to both.
"""

import os
import subprocess
from typing import Literal

Switch = Literal["lan", "field"]
SUBNETS: dict[Switch, str] = {"lan": "10.77.0", "field": "10.78.0"}
# The test and all devices are at the last address of each switch. The endurance test has a network
# of its own.
FIELD_HOST = os.environ.get("LABKEEPER_FIELD_HOST", f"{SUBNETS['field']}.254")


def _ip(*commands: str, prefix: tuple[str, ...] = ()) -> None:
    subprocess.run([*prefix, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


def is_supported() -> bool:
    """Whether the kernel has bridges and virtual cables."""
    return (
        subprocess.run(
            ["unshare", "--net", "sh", "-c", "ip link add type bridge && ip link add type veth"]
        ).returncode
        == 0
    )


def create_switches() -> None:
    # A pulled cable is moved to this bridge, which stays down.
    _ip("link add name unplugged type bridge")
    for number, (switch, subnet) in enumerate(SUBNETS.items(), 1):
        # Without its own address, a bridge changes its address when ports are added.
        _ip(
            f"link add name {switch} address 02:00:00:00:00:0{number} up type bridge",
            f"address add {subnet}.254/24 dev {switch}",
        )


class Machine:
    """`enter` is the prefix of a command that runs on it."""

    def __init__(self, number: int) -> None:
        self._number = number
        self._holder = subprocess.Popen(
            ["unshare", "--net", "sh", "-c", "echo; exec cat"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        assert self._holder.stdout and self._holder.stdout.readline(), (
            "no network namespace was created"
        )
        self.enter = ("nsenter", "--target", str(self._holder.pid), "--net")
        self.addresses = {switch: f"{subnet}.{number}" for switch, subnet in SUBNETS.items()}
        for switch, address in self.addresses.items():
            _ip(
                f"link add name {switch}{number} master {switch} up type veth peer name {switch} "
                f"netns {self._holder.pid}"
            )
            _ip(
                "link set lo up",
                f"address add {address}/24 dev {switch}",
                f"link set {switch} up",
                prefix=self.enter,
            )
        self._repairs: list[str] = []

    def pull(self, switch: Switch) -> None:
        """Drops all packets in both directions. The machine keeps its carrier, and gets no
        reset.
        """
        self._change_port(switch, "master unplugged", f"master {switch}")

    def separate_from(self, other: "Machine") -> None:
        """Drops the packets between two machines. Both still reach everything else."""
        for machine in (self, other):
            machine._change_port(
                "lan", "type bridge_slave isolated on", "type bridge_slave isolated off"
            )

    def repair(self) -> None:
        if self._repairs:
            _ip(*self._repairs)
            self._repairs.clear()

    def _change_port(self, switch: Switch, fault: str, repair: str) -> None:
        port = f"link set {switch}{self._number}"
        _ip(f"{port} {fault}")
        self._repairs.append(f"{port} {repair}")
