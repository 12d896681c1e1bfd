"""The variables of ioc.db, served by caproto."""

from caproto import AlarmSeverity, AlarmStatus, ChannelType, ReadNotifyRequest
from caproto.server import PVGroup, pvproperty, run
from caproto.server.common import VirtualCircuit


class Variables(PVGroup):
    level = pvproperty(
        value=20.0,
        units="K",
        precision=2,
        lower_ctrl_limit=0,
        upper_ctrl_limit=100,
        doc="Helium level",
        record="ao",
    )
    writes = pvproperty(value=0)
    pulse = pvproperty(value=False)
    pulses = pvproperty(value=0)
    count = pvproperty(value=7)
    flag = pvproperty(value=False)
    mode = pvproperty(value="off", enum_strings=["off", "heat", "cool"], dtype=ChannelType.ENUM)
    note = pvproperty(value="idle", max_length=60)
    trace = pvproperty(value=[1.5, 2.5, 3.5], max_length=10)
    broken = pvproperty(value=9.5, alarm_group="broken")
    major = pvproperty(value=9.5, alarm_group="major")
    undefined = pvproperty(value=0.0, alarm_group="undefined")
    doubtful = pvproperty(value=4.0, alarm_group="doubtful")
    denied = pvproperty(value=1.0, read_only=True)
    hung = pvproperty(value=1.0)

    @level.putter
    async def level(self, instance, value):
        await self.writes.write(self.writes.value + 1)

    @pulse.putter
    async def pulse(self, instance, value):
        await self.pulses.write(self.pulses.value + 1)

    @broken.startup
    async def broken(self, instance, async_lib):
        await self.broken.alarm.write(status=AlarmStatus.HIHI, severity=AlarmSeverity.INVALID_ALARM)
        await self.major.alarm.write(status=AlarmStatus.HIHI, severity=AlarmSeverity.MAJOR_ALARM)
        await self.undefined.alarm.write(
            status=AlarmStatus.UDF, severity=AlarmSeverity.INVALID_ALARM
        )
        await self.doubtful.alarm.write(
            status=AlarmStatus.DISABLE, severity=AlarmSeverity.MINOR_ALARM
        )


async def ignore_hung_reads(circuit, command, process=VirtualCircuit._process_command):
    """Answers no read of `hung` until `flag` is set, like a gateway whose IOC hangs."""
    is_hung = (
        isinstance(command, ReadNotifyRequest)
        and circuit.circuit.channels_sid[command.sid].name == "T:hung"
    )
    return [] if is_hung and variables.flag.value != "On" else await process(circuit, command)


VirtualCircuit._process_command = ignore_hung_reads
variables = Variables(prefix="T:")
run(variables.pvdb, interfaces=["127.0.0.1"])
