"""An OPC UA server of asyncua. The actions are methods that return whether they succeeded."""

from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from asyncua import Server, ua
from asyncua.crypto.permission_rules import UserRole

from ..instrument import ACTIONS, SETPOINTS, Fault, Instrument, Refused
from . import QUEUED_MAX, Keys, mirror

KEYS: Keys = {"security": "none"}
STATUSES = {
    Fault.UNREADABLE: ua.StatusCodes.BadSensorFailure,
    Fault.DISABLED: ua.StatusCodes.UncertainLastUsableValue,
}


def source(name: str) -> Keys:
    if name in ACTIONS:
        return {"node": "nsu=urn:model;s=model", "method": f"nsu=urn:model;s={name}"}
    return {"node": f"nsu=urn:model;s={name}"} | ({"monitor": True} if name == "sensor" else {})


def _variant(value: float) -> ua.Variant:
    return ua.Variant(
        value, ua.VariantType.Int32 if isinstance(value, int) else ua.VariantType.Double
    )


async def serve(instrument: Instrument, port: int, _directory: Path) -> None:
    server = Server()
    await server.init()
    server.set_endpoint(f"opc.tcp://127.0.0.1:{port}")
    server.set_security_policy([ua.SecurityPolicyType.NoSecurity])
    index = await server.register_namespace("urn:model")
    service, write_own = server.iserver.attribute_service, server.iserver.attribute_service.write
    subscriptions = server.iserver.subscription_service
    monitor_own = subscriptions.create_monitored_items

    async def monitor(parameters: Any, *arguments: Any, **keywords: Any) -> Any:
        # asyncua does not report the overflow of a queue.
        for item in parameters.ItemsToCreate:
            item.RequestedParameters.QueueSize = QUEUED_MAX
        return await monitor_own(parameters, *arguments, **keywords)

    async def execute(name: str, value: float) -> bool:
        try:
            instrument.write(name, value)
        except Refused:
            return False
        await flush()
        return True

    async def call(name: str, _object: object) -> list[ua.Variant]:
        return [ua.Variant(await execute(name, 1))]

    async def write(parameters: Any, user: Any) -> Any:
        if user.role == UserRole.Admin:
            return await write_own(parameters, user)
        results = [
            await execute(item.NodeId.Identifier, item.Value.Value.Value)
            for item in parameters.NodesToWrite
        ]
        return [
            ua.StatusCode(ua.StatusCodes.Good if is_accepted else ua.StatusCodes.BadOutOfRange)
            for is_accepted in results
        ]

    async def update(name: str, value: float, fault: Fault | None) -> None:
        status, now = ua.StatusCode(STATUSES.get(fault, ua.StatusCodes.Good)), datetime.now(UTC)
        await server.write_attribute_value(
            ua.NodeId(name, index), ua.DataValue(_variant(value), status, now, now)
        )

    model = await server.nodes.objects.add_object(ua.NodeId("model", index), f"{index}:model")
    for name, value in instrument.values.items():
        variable = await model.add_variable(
            ua.NodeId(name, index), f"{index}:{name}", _variant(value)
        )
        await variable.set_writable(name in SETPOINTS)
    for name in ACTIONS:
        await model.add_method(
            ua.NodeId(name, index),
            f"{index}:{name}",
            partial(call, name),
            [],
            [ua.VariantType.Boolean],
        )
    service.write, flush = write, mirror(instrument, update)
    subscriptions.create_monitored_items = monitor
    await server.start()
