"""The quiet day passes only if the route gets the real fault in time, and nothing else."""

import pytest
from quiet_day.noise import Reading
from quiet_day.verdict import ALARM, failures
from record import Page

# The water is too warm from 20 s on.
READINGS = [Reading(poll / 5, 25 if poll < 100 else 31) for poll in range(200)]


@pytest.mark.parametrize(
    ("sent", "expected"),
    [
        ({26: ALARM}, []),
        ({}, ["not sent"]),
        ({28: ALARM}, ["late"]),
        ({5: ALARM, 26: ALARM}, ["needless"]),
        ({15: "system/node-lost/lab-a", 26: ALARM}, ["needless"]),
    ],
)
def test_the_verdict(sent: dict[float, str], expected: list[str]) -> None:
    pages = [Page(time, "pager", alarm, "RAISED") for time, alarm in sent.items()]

    found = failures(pages, READINGS, fault_time=10)

    assert [failure.partition(":")[0] for failure in found] == expected
