"""A route with the default settings is told what is wrong with a node's host."""

import re
from collections.abc import Iterator

from plan import PAGER_ROUTE, Kind
from record import Act, Page

from .evidence import Evidence, Verdict
from .routes import BROKEN_ALARM

# The diagnosis is the text that a person reads.
RIGHT_DIAGNOSIS = re.compile("processor time")
WRONG_DIAGNOSIS = re.compile("losing packets|disk (that )?is too slow|system/slow-disk")


def absent_node_is_sent(evidence: Evidence) -> Iterator[Verdict]:
    return _is_sent(evidence, Kind.SHUT_DOWN, "system/node-off")


def missing_disk_is_sent(evidence: Evidence) -> Iterator[Verdict]:
    return _is_sent(evidence, Kind.LOSE_DISK, "system/not-recorded")


def doctor_shows_losses(evidence: Evidence) -> Iterator[Verdict]:
    whole = evidence.record.whole
    for act in whole.acts_of(Kind.DOCTOR):
        failures = [page for page in whole.pages if page.alarm == BROKEN_ALARM]
        has_problem = {
            "members": bool(whole.acts_of(Kind.SHUT_DOWN)),
            "history": bool(whole.acts_of(Kind.LOSE_DISK)),
            "routes": any(page.time < act.time for page in failures),
        }

        for check, is_expected in has_problem.items():
            if is_expected:
                yield Verdict(act.time, check in act.answer.split(), f"doctor reports the {check}")


def starvation_is_named(evidence: Evidence) -> Iterator[Verdict]:
    for act in evidence.record.whole.acts_of(Kind.STARVE):
        text = "\n".join(page.text for page in _pages_about(evidence, act))
        holds = bool(RIGHT_DIAGNOSIS.search(text)) and not WRONG_DIAGNOSIS.search(text)
        yield Verdict(act.time, holds, f"the pager blames the processor of {act.event.subject}")


def _is_sent(evidence: Evidence, fault: Kind, alarm: str) -> Iterator[Verdict]:
    for act in evidence.record.whole.acts_of(fault):
        holds = any(page.alarm.startswith(alarm) for page in _pages_about(evidence, act))
        yield Verdict(act.time, holds, f"the pager gets {alarm}/{act.event.subject}")


def _pages_about(evidence: Evidence, fault: Act) -> Iterator[Page]:
    deadline = fault.answered + fault.event.lasts_s
    for page in evidence.record.whole.pages_of(PAGER_ROUTE):
        if fault.time <= page.time <= deadline and page.alarm.endswith(fault.event.subject):
            yield page
