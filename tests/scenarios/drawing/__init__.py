"""Draws a plan from a seed, without I/O."""

from random import Random

from plan import Plan

from .configuration import add_scenario, draw_site
from .events import draw_events, draw_schedule


def draw(seed: int, device_count: int) -> Plan:
    """Each device has its own generator, so its scenario does not depend on `device_count`."""
    random = Random(seed)
    schedule = draw_schedule(random)
    site = draw_site(random, home=schedule.takeover.subject)
    events = [schedule.takeover, schedule.comeback]

    for number in range(device_count):
        device = f"d{number:03}"
        random = Random(f"{seed}/{device}")
        add_scenario(random, site, device)
        events += draw_events(random, site, device, schedule)

    return Plan(site, sorted(events, key=lambda event: event.at_s))
