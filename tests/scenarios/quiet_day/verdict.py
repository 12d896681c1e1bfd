"""Judges what the default route has received in the day, and after the fault that ends it."""

from record import Page

from .noise import Reading

# The demo's alarm for the chiller's water.
ALARM = "cryo/chiller-1/outlet_temperature/warm"
LIMIT = 30
# Its delay of 5 s and two seconds more, in polls of 200 ms. A stalled host uses up none of them.
READINGS_MAX = 35


def failures(pages: list[Page], readings: list[Reading], fault_time: float) -> list[str]:
    needed = [page for page in pages if page.alarm == ALARM and page.time > fault_time]
    found = [f"needless: {page.transition} {page.text}" for page in pages if page not in needed]
    if not needed:
        return [*found, f"not sent: {ALARM}"]

    earlier = [reading for reading in readings if reading.time < needed[0].time]
    if all(reading.value >= LIMIT for reading in earlier[-READINGS_MAX - 1 :]):
        found.append(f"late: {ALARM}")
    return found
