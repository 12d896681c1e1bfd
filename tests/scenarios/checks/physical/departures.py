"""An output that leaves its verified setpoint is reported within seconds."""

from collections.abc import Iterator

from plan import MAGNET, PUMP, SUPPLY, Kind, role_of
from record import Act, Claim, Page, Reply

from ..evidence import REACTION_S, Span, Verdict, free_until
from ..unseen import DUE_S, LOST
from .causes import possible_trips
from .output import Output
from .truth import Truth

# The manual allows twice the tolerance. The third covers the rounding of a reading.
TOLERANCES = 3


def departure_is_told(truth: Truth) -> Iterator[Verdict]:
    """After a quench or a change at the panel, the pager gets a message that names the output."""
    for output in truth.true_outputs:
        for reply in truth.equipment.replies:
            if output.name == PUMP or reply.claim != Claim.VERIFIED:
                continue

            if away := _departure(truth, output, reply):
                pages = [page for page in truth.pages(LOST) if page.time <= away.end]
                unseen = [page for page in pages if not _is_acknowledged(truth, page, away.start)]
                holds = any(truth.names(page, output) for page in unseen)
                yield Verdict(away.start, holds, f"the pager learns that {output.name} has left")


def _departure(truth: Truth, output: Output, reply: Reply) -> Span | None:
    """Returns when the output left this setpoint, and when the message is due."""
    request = reply.request
    acts = [act for act in truth.interventions(output) if act.time > request.time]
    if request.event.kind != Kind.SET or not acts:
        return None

    def is_away(level: float) -> bool:
        return abs(level - request.event.value) > TOLERANCES * output.tolerance

    settled = truth.before(acts[0].time, REACTION_S)
    earlier = output.during(reply.time, acts[0].time)
    is_at_rest = reply.time < settled and not any(is_away(state.level) for state in earlier)
    if not is_at_rest or not _shows_in_position(truth, output, acts[0]):
        return None

    later = output.during(acts[0].time, truth.end)
    left = min((state.time for state in later if is_away(state.level)), default=truth.end)
    due = truth.after(left, DUE_S)

    others = [act for act in truth.acts([Kind.SET, Kind.STOP]) if act.time != request.time]
    is_replaced = free_until(map(truth.commit_span, others), request.time) <= due
    causes = possible_trips(truth) + truth.interruptions + truth.disobedience(output)
    if is_replaced or free_until(causes, settled) <= due:
        return None

    stays_away = all(is_away(state.level) for state in output.during(left, due))
    return Span(left, due) if stays_away else None


def _shows_in_position(truth: Truth, output: Output, act: Act) -> bool:
    """A new target at the panel shows in the tag itself. A quench shows only in a position."""
    if act.event.kind == Kind.PANEL or role_of(truth.equipment.name) not in (MAGNET, SUPPLY):
        return True

    return not output.has_slow_readback


def _is_acknowledged(truth: Truth, page: Page, by: float) -> bool:
    acts = [act for act in truth.acts([Kind.ACKNOWLEDGE]) if page.alarm in act.answer]
    return any(page.time < act.time and act.answered < by for act in acts)
