"""Parses human-readable durations and times."""

import math
import re
from datetime import UTC, datetime, timedelta

Duration = float | str | timedelta
When = str | datetime | timedelta

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_UNITS = {"ms": 1e-3, "s": 1, "sec": 1, "m": 60, "min": 60, "h": 3_600, "d": 86_400, "w": 604_800}
_UNITS |= {
    word + suffix: _UNITS[word[0]]
    for word in ("second", "minute", "hour", "day", "week")
    for suffix in ("", "s")
}
_PART = r"\s*(\d+(?:\.\d+)?)\s*([a-z]+)\s*"


def seconds(duration: Duration) -> float:
    """Converts a duration such as 1.5, "500ms", "1h 30min" or a timedelta to seconds."""
    if isinstance(duration, str):
        parts = re.findall(_PART, duration)
        is_valid = parts and not re.sub(_PART, "", duration)
        result = (
            sum(float(number) * _UNITS.get(unit, math.nan) for number, unit in parts)
            if is_valid
            else math.nan
        )
    else:
        result = duration.total_seconds() if isinstance(duration, timedelta) else float(duration)

    if not 0 <= result < math.inf:
        raise ValueError(
            f"{duration!r} is not a duration: use a number of seconds, or a string like '500ms', "
            "'10min', '1h 30min'"
        )
    return result


def is_duration(text: str) -> bool:
    try:
        seconds(text)
    except ValueError:
        return False
    return True


def unix_ms(when: When, now: float) -> int:
    """Converts a time to milliseconds since 1970.

    Accepts "now", "-1h", a timedelta (that long ago), an aware datetime, or ISO 8601 (UTC by
    default, as in the CLI).
    """
    if isinstance(when, timedelta):
        return round((now - abs(when.total_seconds())) * 1e3)

    if isinstance(when, datetime):
        if when.utcoffset() is None:
            raise ValueError(f"{when} has no time zone: add one, for example with .astimezone()")
        return round(when.timestamp() * 1e3)

    try:
        if when == "now" or when.startswith("-"):
            return round((now - (0 if when == "now" else seconds(when[1:]))) * 1e3)
        time = datetime.fromisoformat(when)
    except (ValueError, AttributeError):
        raise ValueError(
            f"{when!r} is not a time: use a string like '-1h', '-7d', '2026-12-01' or "
            "'2026-12-01T08:00' (UTC)"
        ) from None
    return unix_ms(time if time.tzinfo else time.replace(tzinfo=UTC), now)


def from_ns(unix_ns: int) -> datetime:
    return EPOCH + timedelta(0, 0, unix_ns // 1_000)


def from_ms(unix_ms: int) -> datetime:
    return from_ns(unix_ms * 1_000_000)
