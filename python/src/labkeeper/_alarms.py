"""Plans for alarms."""

from typing import Any

from ._core import Plan
from ._session import Session
from ._time import Duration, from_ns, seconds
from ._wire import Message, from_value
from .types import Alarm


def alarms(session: Session, *, all: bool = False) -> Plan[list[Alarm]]:
    """The alarms that have something to say, the most urgent first; with `all`, normal ones too."""
    return [_alarm(session, told) for told in (yield from session.look("AlarmService/ListAlarms", all=all)).alarms]


def handle(session: Session, /, method: str, alarm: str, duration: Duration | None = None, **fields: Any) -> Plan[Alarm]:
    if duration is not None:
        fields["until_unix_ns"] = round(((yield from session.nodes.meet(session.until())) + seconds(duration)) * 1e9)
    return _alarm(session, (yield from session.deed(f"AlarmService/{method}", alarm=alarm, **fields)).alarm)


def _alarm(session: Session, told: Message) -> Alarm:
    return Alarm(
        name=told.alarm,
        state=told.state,
        priority=told.priority,
        occurrence=told.occurrence,
        active=told.active,
        acknowledged=told.acknowledged,
        acknowledged_by=told.acknowledged_by,
        raised=from_ns(told.raised_unix_ns) if told.HasField("raised_unix_ns") else None,
        value=from_value(told.value),
        unit=told.unit,
        text=told.text,
        guidance=told.action,
        _via=session.via,
    )
