"""An IOC of caproto."""

import asyncio
import os
from pathlib import Path
from typing import Any

from caproto import AlarmSeverity, AlarmStatus, ChannelDouble, ChannelInteger
from caproto.asyncio.server import Context

from ..instrument import ACTIONS, Fault, Instrument
from ..network import FIELD_HOST
from . import QUEUED_MAX, Keys, mirror, spawn

ALARMS = {
    Fault.UNREADABLE: (AlarmStatus.READ, AlarmSeverity.INVALID_ALARM),
    Fault.DISABLED: (AlarmStatus.DISABLE, AlarmSeverity.NO_ALARM),
}


def source(name: str) -> Keys:
    return {"pv": name} | ({"monitor": True} if name == "sensor" else {})


async def serve(
    instrument: Instrument, port: int, _directory: Path, has_field_address: bool = True
) -> None:
    def channel(name: str, value: float) -> Any:
        async def put(data: Any, *_: object, **__: object) -> None:
            instrument.write(name, float(data[0]))
            await flush()

        async def get(data_type: Any) -> Any:
            # The channel has its own copy of the value. This lets the instrument see the poll.
            if name in instrument.values:
                instrument.read(name)
            return await type(created).read(created, data_type)

        created = (ChannelInteger if isinstance(value, int) else ChannelDouble)(
            value=value, max_subscription_backlog=QUEUED_MAX
        )
        created.write_from_dbr = put
        created.read = get
        return created

    async def update(name: str, value: float, fault: Fault | None) -> None:
        status, severity = ALARMS.get(fault, (AlarmStatus.NO_ALARM, AlarmSeverity.NO_ALARM))
        await channels[name].write(value, verify_value=False, status=status, severity=severity)

    async def on_start(_: object) -> None:
        # Searches arrive at the field address. The answer names only the TCP port, so connections
        # pass through the instrument's port.
        if has_field_address:
            await context._create_broadcaster_transport(FIELD_HOST)
        started.set()

    channels = {
        name: channel(name, value)
        for name, value in (instrument.values | dict.fromkeys(ACTIONS, 0)).items()
    }
    os.environ.update(
        EPICS_CA_SERVER_PORT=str(port),
        EPICS_CAS_AUTO_BEACON_ADDR_LIST="NO",
        EPICS_CAS_BEACON_ADDR_LIST="127.255.255.255",
    )
    context, started, flush = (
        Context(channels, ["127.0.0.1"]),
        asyncio.Event(),
        mirror(instrument, update),
    )
    spawn(context.run(startup_hook=on_start))
    await started.wait()
