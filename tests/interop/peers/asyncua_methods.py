"""Adds the object `balance` to the server of asyncua_server.py, with an enumeration and a long
method. Can also slow down renewals.
"""

import asyncio
import time
from typing import Any

from asyncua import Node, Server, ua, uamethod
from asyncua.common.connection import SecureConnection
from asyncua.common.structures104 import new_enum


async def add_balance(server: Server, index: int) -> None:
    balance = await server.nodes.objects.add_object(ua.NodeId("balance", index), f"{index}:balance")
    speeds = (await new_enum(server, index, "Speed", ["rest", "slow", "fast"])).nodeid
    speed = await balance.add_variable(
        ua.NodeId("speed", index), f"{index}:speed", 0, ua.VariantType.Int32, datatype=speeds
    )
    is_stable = await balance.add_variable(
        ua.NodeId("is_stable", index), f"{index}:is_stable", False
    )
    await speed.set_writable()
    await is_stable.set_writable()

    @uamethod
    async def weigh(_: Node, code: int) -> float:
        """Runs until a client sets `is_stable`."""
        await is_stable.write_value(False)
        await speed.write_value(code, ua.VariantType.Int32)
        while True:
            await asyncio.sleep(0.05)
            if await is_stable.read_value():
                return 12.5

    argument = ua.Argument(Name="Speed", DataType=speeds, ValueRank=-1)
    await balance.add_method(
        ua.NodeId("weigh", index), f"{index}:weigh", weigh, [argument], [ua.VariantType.Double]
    )


def slow_down_renewals(counter: Node) -> None:
    """Grants short-lived channels, and needs 3 s for each renewal. `counter` becomes 100 after the
    first.
    """
    open_channel, tasks = SecureConnection.open, []

    def open_slowly(connection: SecureConnection, parameters: Any, server: Any) -> Any:
        if connection.is_open():
            time.sleep(3)
            tasks.append(asyncio.create_task(counter.write_value(100, ua.VariantType.Int32)))
        parameters.RequestedLifetime = 15_000
        return open_channel(connection, parameters, server)

    SecureConnection.open = open_slowly
