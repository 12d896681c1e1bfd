"""Checks the rig's cables, because a fault without an effect would let every failover check pass."""

import socket

import pytest
from harness import DEADLINE_S
from rig.network import SUBNETS, Switch
from rig.plant import Plant


@pytest.mark.parametrize("switch", SUBNETS)
def test_unplugged_machine_is_silent_until_the_repair(plant: Plant, switch: Switch) -> None:
    machine = plant.machines["lab-a"]
    closed_port = machine.addresses[switch], 1
    machine.pull(switch)
    with pytest.raises(OSError, match=r"timed out|No route to host"):
        socket.create_connection(closed_port, 0.3)
    machine.repair()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(closed_port, DEADLINE_S)
