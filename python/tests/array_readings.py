"""Readings of an array tag, for tests without a node."""

from datetime import UTC, datetime, timedelta

import labkeeper


def reading(value, second=0, quality="good"):
    time = datetime(2026, 1, 1, tzinfo=UTC) + timedelta(seconds=second)
    return labkeeper.Reading(
        "a/b/c",
        value,
        "V",
        quality,
        time,
        "",
        None,
        "",
        "",
        "read",
        None,
        "",
        {},
        None,
        is_array=True,
        x="a/b/x",
    )
