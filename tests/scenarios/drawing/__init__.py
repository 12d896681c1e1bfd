"""Draws a plan from a seed, without I/O."""

from random import Random

from plan import Plan

from .alarms import add_bounds
from .choices import chance
from .configuration import add_scenario, draw_site
from .equipment import add_equipment
from .equipment_events import draw_equipment_events
from .events import draw_events, draw_schedule
from .keys import ALL_FEATURES, Features
from .runs import add_run, draw_run_events
from .safe_keys import add_safe_keys
from .sensor import draw_sensor_events
from .site_faults import add_routes, draw_site_faults

# No segment returns during a run. Only without runs can a return meet the devices' events.
NO_RUNS_EVERY = 4


def draw(
    seed: int,
    device_count: int,
    features: Features = ALL_FEATURES,
    run_count: int = 0,
    equipment_count: int = 0,
) -> Plan:
    """Each device has its own generator, so its scenario does not depend on `device_count`."""
    random = Random(seed)
    schedule = draw_schedule(random)
    site = draw_site(random, home=schedule.takeover.subject)
    events = [schedule.takeover, schedule.comeback]

    add_routes(random, site, seed, features)
    events += draw_site_faults(random, site, seed, home=schedule.takeover.subject)

    for number in range(device_count):
        device = f"d{number:03}"
        random = Random(f"{seed}/{device}")
        # In a sparse scenario, a trip or a fault meets the work, and nobody reacts. Results
        # that take long then have the time to show.
        is_sparse = chance(random, 0.35)

        add_scenario(random, site, device, is_sparse)
        if features.has_safe_keys:
            add_safe_keys(random, site, device)
        if features.has_alarm_keys:
            add_bounds(random, site["devices"][device]["tags"])

        events += draw_events(random, site, device, schedule, is_sparse)
        events += draw_sensor_events(random, site, device)

    if seed % NO_RUNS_EVERY == 0 or not features.has_safe_keys:
        run_count = 0

    for number in range(run_count):
        name = f"r{number:03}"
        random = Random(f"{seed}/{name}")
        add_run(random, site, name, schedule.takeover.subject)
        events += draw_run_events(random, site, name, schedule)

    for number in range(equipment_count if features.has_safe_keys else 0):
        name = f"e{number:03}"
        random = Random(f"{seed}/{name}")
        bench = add_equipment(random, site, name, schedule.takeover.subject, features)
        events += draw_equipment_events(random, bench, schedule)

    return Plan(site, sorted(events, key=lambda event: event.at_s))
