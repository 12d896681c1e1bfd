"""Plans for alarms. A plan is a generator that yields I/O steps (see `_core`)."""

from typing import Any

from .._formats._time import Duration, from_ns, seconds
from .._rpc._core import Plan
from .._rpc._session import Session
from .._rpc._wire import Message, from_value
from ..types import Alarm, AlarmTable


def alarms(session: Session, *, all: bool = False) -> Plan[list[Alarm]]:
    """Returns the alarms that are not normal, most urgent first.

    Args:
        all: Includes the normal alarms.

    Examples:
        >>> urgent = [alarm.name for alarm in lab.alarms() if alarm.priority == "critical"]
    """
    response = yield from session.read_local("AlarmService/ListAlarms", all=all)
    return AlarmTable(_alarm(session, status) for status in response.alarms)


def handle(
    session: Session, /, method: str, alarm: str, duration: Duration | None = None, **fields: Any
) -> Plan[Alarm]:
    if duration is not None:
        now = yield from session.nodes.site_time(session.until())
        fields["until_unix_ns"] = round((now + seconds(duration)) * 1e9)

    response = yield from session.mutate(f"AlarmService/{method}", alarm=alarm, **fields)
    return _alarm(session, response.alarm)


def _alarm(session: Session, status: Message) -> Alarm:
    return Alarm(
        name=status.alarm,
        state=status.state,
        priority=status.priority,
        occurrence=status.occurrence,
        active=status.active,
        acknowledged=status.acknowledged,
        acknowledged_by=status.acknowledged_by,
        raised=from_ns(status.raised_unix_ns) if status.HasField("raised_unix_ns") else None,
        value=from_value(status.value),
        unit=status.unit,
        text=status.text,
        guidance=status.action,
        chattering=status.chattering,
        _via=session.via,
    )
