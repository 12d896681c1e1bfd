"""Checks the rig's cables, because a fault without an effect would let every failover check
pass.
"""

import errno
import socket

import pytest
from rig.network import SUBNETS, Switch
from rig.plant import Plant
from rig.waiting import expect


def connect_error(address: tuple[str, int]) -> int:
    with socket.socket() as client:
        return client.connect_ex(address)


@pytest.mark.parametrize("switch", SUBNETS)
def test_unplugged_machine_is_silent_until_the_repair(plant: Plant, switch: Switch) -> None:
    machine = plant.machines["lab-a"]
    closed_port = machine.addresses[switch], 1
    machine.pull(switch)
    with pytest.raises(OSError, match=r"timed out|No route to host"):
        socket.create_connection(closed_port, 0.3)
    machine.repair()
    # The address resolution that began without the cable can still fail.
    expect(
        "the machine responds",
        lambda: connect_error(closed_port),
        lambda error: error == errno.ECONNREFUSED,
    )
