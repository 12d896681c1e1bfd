"""An OPC UA server of asyncua that behaves like a small PLC. Its argument is the JSON of
`OpcUa.options`.
"""

import asyncio
import json
import sys
from pathlib import Path

from asyncua import Server, ua, uamethod
from asyncua.common.utils import ServiceError
from asyncua.crypto.permission_rules import User, UserRole
from asyncua.crypto.uacrypto import der_from_x509
from asyncua.server.internal_session import InternalSession
from asyncua_faults import add_faults
from asyncua_methods import add_balance, slow_down_renewals

options = json.loads(sys.argv[1])
Type = ua.VariantType


class Users:
    def get_user(self, _, username=None, password=None, certificate=None):
        return (
            User(role=UserRole.User) if options["login"] in (None, [username, password]) else None
        )


async def check_client(certificate, _):
    if der_from_x509(certificate) != Path(options["trusted"]).read_bytes():
        raise ServiceError(ua.StatusCodes.BadCertificateUntrusted)


async def create_server():
    server = Server(user_manager=Users())
    await server.init()
    await server.set_application_uri("urn:server")
    server.set_endpoint(f"opc.tcp://plc.invalid:{options['port']}/plc")
    server.socket_address = ("127.0.0.1", options["port"])
    server.set_match_discovery_client_ip(False)
    server.set_match_discovery_endpoint_url(False)
    policy = ua.SecurityPolicyType
    server.set_security_policy(
        [policy.Basic256Sha256_SignAndEncrypt if options["encrypts"] else policy.NoSecurity]
    )
    await server.load_certificate(options["certificate"])
    await server.load_private_key(options["key"])
    if options["encrypts"]:
        server.set_certificate_validator(check_client)
    InternalSession.max_connections = options["sessions"]
    return server


async def main():
    server, nodes = await create_server(), {}
    index = [await server.register_namespace(uri) for uri in options["namespaces"]][
        options["namespaces"].index("urn:plc")
    ]
    plc = await server.nodes.objects.add_object(ua.NodeId("T", index), f"{index}:T")

    async def add(name, value, kind=Type.Double, is_writable=False, status=None):
        node = nodes[name] = await plc.add_variable(
            ua.NodeId(name, index), f"{index}:{name}", value, kind
        )
        await node.set_writable(is_writable)
        if status:
            await node.write_value(
                ua.DataValue(
                    ua.Variant(value, kind), ua.StatusCode(getattr(ua.StatusCodes, status))
                )
            )
        return node

    async def count(name):
        await nodes[name].write_value(await nodes[name].read_value() + 1, Type.Int32)

    level = await add("level", 20.0, is_writable=True)
    await level.write_attribute(
        ua.AttributeIds.Description, ua.DataValue(ua.Variant(ua.LocalizedText("Helium level")))
    )
    await level.add_property(ua.NodeId("range", index), "0:EURange", ua.Range(0.0, 100.0))
    await level.add_property(
        ua.NodeId("unit", index),
        "0:EngineeringUnits",
        ua.EUInformation(DisplayName=ua.LocalizedText("K")),
    )
    mode = await add("mode", 0, Type.UInt16, True)
    states = [
        ua.EnumValueType(code, ua.LocalizedText(text))
        for code, text in enumerate(["off", "heat", "cool"])
    ]
    await mode.add_property(
        ua.NodeId("states", index), "0:EnumValues", ua.Variant(states, Type.ExtensionObject)
    )
    for arguments in [
        ("writes", 0, Type.Int32),
        ("pulses", 0, Type.Int32),
        ("count", 7, Type.Int32, True),
        ("flag", False, Type.Boolean, True),
        ("note", "idle", Type.String, True),
        ("single", 0.0, Type.Float, True),
        ("wide", 0, Type.UInt64, True),
        ("trace", [1.5, 2.5, 3.5]),
        ("major", 9.5),
        ("denied", 1.0),
        ("broken", 9.5, Type.Double, False, "BadSensorFailure"),
        ("undefined", 0.0, Type.Double, False, "BadWaitingForInitialData"),
        ("doubtful", 4.0, Type.Double, False, "UncertainSensorNotAccurate"),
        *((f"v{number}", float(number)) for number in range(options["more"])),
    ]:
        await add(*arguments)

    @uamethod
    async def pulse(_):
        await count("pulses")

    @uamethod
    async def fill(_, value):
        await level.write_value(value)

    @uamethod
    async def silence(_):
        for subscription in server.iserver.subscription_service.subscriptions.values():
            await subscription.stop()

    for name, method, inputs in [
        ("pulse", pulse, []),
        ("fill", fill, [Type.Double]),
        ("silence", silence, []),
    ]:
        await plc.add_method(ua.NodeId(name, index), f"{index}:{name}", method, inputs, [])

    service, write = server.iserver.attribute_service, server.iserver.attribute_service.write

    async def strict_write(parameters, user):
        if user.role != UserRole.Admin:
            [item] = parameters.NodesToWrite
            if item.Value.SourceTimestamp or item.Value.ServerTimestamp:
                return [ua.StatusCode(ua.StatusCodes.BadWriteNotSupported)]
            if item.NodeId == level.nodeid:
                await count("writes")
        return await write(parameters, user)

    service.write = strict_write
    if options.get("faults"):
        await add_faults(server, plc, nodes)
    if options.get("balance"):
        await add_balance(server, index)
    if options.get("slow_renewals"):
        slow_down_renewals(nodes["count"])
    async with server:
        await asyncio.Future()


asyncio.run(main())
