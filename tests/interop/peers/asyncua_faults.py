"""Adds the method `fault` to the server of asyncua_server.py. Its argument names a misbehaviour of
PLCs.
"""

import asyncio

from asyncua import ua, uamethod
from asyncua.server.internal_session import InternalSession


async def add_faults(server, plc, nodes):
    subscriptions, index = server.iserver.subscription_service, plc.nodeid.NamespaceIndex
    create_monitors = subscriptions.create_monitored_items
    server.iserver.min_session_timeout_ms = 600_000

    async def refuse_monitors(parameters):
        return [
            ua.MonitoredItemCreateResult(ua.StatusCode(ua.StatusCodes.BadTooManyMonitoredItems))
            for _ in parameters.ItemsToCreate
        ]

    async def pulses():
        for code in range(101, 111):
            await nodes["count"].write_value(code, ua.VariantType.Int32)
            await nodes["count"].write_value(0, ua.VariantType.Int32)
            await asyncio.sleep(0.13)

    @uamethod
    async def fault(_, name):
        if name == "latin-1":
            await nodes["note"].write_value("90 \udcb0C")
        elif name == "malformed":
            await nodes["trace"].write_value(
                ua.Variant([1.5, 2.5, 3.5], ua.VariantType.Double, Dimensions=[2, 2])
            )
        elif name == "pulses":
            server.pulses = asyncio.create_task(pulses())
        elif name == "count sessions":
            await nodes["count"].write_value(
                InternalSession._current_connections, ua.VariantType.Int32
            )
        elif name.endswith("monitors"):
            subscriptions.create_monitored_items = (
                refuse_monitors if name == "refuse monitors" else create_monitors
            )
        else:
            await server.get_node(ua.ObjectIds.Server_ServerStatus_State).write_value(
                ua.ServerState[name], ua.VariantType.Int32
            )

    await plc.add_method(
        ua.NodeId("fault", index), f"{index}:fault", fault, [ua.VariantType.String], []
    )
