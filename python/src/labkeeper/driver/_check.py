"""`driver run` and `driver check`: a driver on the bench, watched, and put through what it will meet."""

from __future__ import annotations

import contextlib
import itertools
import math
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial

from .._time import seconds
from ._class import Action, members, setters
from ._declare import tags
from ._link import DeviceError
from .bench import Bench, Crashed

# Of a lease of 1.5 s, 0.3 s have passed at the next renewal and 0.1 s until the process hears of it.
LOCK_HELD_MAX_S = 1.0
# A device's interval, and the time in which a setpoint must be read back, where the site file says nothing.
POLL_S, VERIFY_S = 0.5, 2.0


class Unfit(Exception):
    """A check has failed."""


def _readable(bench: Bench) -> list[str]:
    return [name for name, member in members(bench.cls).items() if not isinstance(member, Action)]


def _shown(bench: Bench, name: str) -> str:
    value = bench.read(name)
    return "no value" if value is None else f"{value!r} {members(bench.cls)[name].keys.get('unit', '')}".strip()


def watch(bench: Bench, count: int | None) -> None:
    """Prints all tags twice a second; on a terminal in place."""
    names = _readable(bench)
    for turn in itertools.islice(itertools.count(), count):
        time.sleep(POLL_S if turn else 0)
        rows = []
        for name in names:
            try:
                shown = _shown(bench, name)
            except (OSError, DeviceError) as error:
                shown = f"bad: {error}"
            rows.append(f"{name:{max(map(len, names))}}  {shown}")
        print(f"\x1b[{len(rows)}F\x1b[J" if turn and sys.stdout.isatty() else "", "\n".join(rows), sep="", flush=True)


def _opens(bench: Bench) -> str:
    began = time.monotonic()
    bench.open()
    return f"in {time.monotonic() - began:.2f} s"


def _reads(bench: Bench, name: str) -> str:
    bench.open()
    allowed, began = min(bench.timeout, seconds(members(bench.cls)[name].keys.get("poll", bench.timeout))), time.monotonic()
    shown = _shown(bench, name)
    if (took := time.monotonic() - began) > allowed:
        raise Unfit(f"it took {took:.2f} s of {allowed:g} s; raise its poll or the timeout")
    return f"{shown} in {took * 1000:.1f} ms"


def _reads_back(bench: Bench, name: str) -> str:
    """A twin is set to another value and back; an instrument only to what it has."""
    keys, kind = tags(bench.cls)[name], members(bench.cls)[name].kind
    values = [present := bench.read(name)]
    if present is None:
        raise Unfit("it has no value that could be written back")
    if bench.twin and kind is not str:
        others = list(keys.get("labels", ())) or list(keys.get("limits", {}).values()) or [not present if kind is bool else present + 1]
        values[:0] = [other for other in map(kind, others) if other != present][:1]
    tolerance = keys.get("verify", {}).get("tolerance", 0)
    for value in values:
        bench.write(name, value)
        deadline = time.monotonic() + VERIFY_S
        while (got := bench.read(name)) != value and not (isinstance(got, int | float) and math.isclose(got, value, abs_tol=tolerance)):
            if time.monotonic() > deadline:
                raise Unfit(f"set to {value!r}, it reads {got!r}; correct the setter, or give the tag a tolerance")
            time.sleep(0.1)
    return "reads back " + " and ".join(map(repr, values))


def _runs(bench: Bench, name: str) -> str:
    bench.run(name)
    return "done"


def _recovers(bench: Bench, harm: Callable[[], None]) -> str:
    """Each getter may fail by it, but only as expected, and only once."""
    for name in _readable(bench)[: 1 if harm == bench.kill else None]:
        bench.open()
        harm()
        try:
            with contextlib.suppress(OSError, DeviceError):
                bench.read(name)
        finally:
            if bench.twin:
                bench.silence(False)
        bench.read(name)
    return "read again"


def _lets_go(bench: Bench, is_own: bool) -> str:
    held = f"held for at most {bench.longest_silence:.2f} s"
    if is_own and bench.longest_silence > LOCK_HELD_MAX_S and any("access" in keys for keys in tags(bench.cls).values()):
        raise Unfit(f"{held}, so the lease's timer could end the process; run it under `labkeeper driver host`")
    return held


def _checks(bench: Bench, may_write: bool, is_own: bool) -> Iterator[tuple[str, Callable[[], str] | str]]:
    """Each with what does it, or with why it is left out."""
    yield "open", partial(_opens, bench)
    for name in _readable(bench):
        yield f"read {name}", partial(_reads, bench, name)
    for name in setters(bench.cls):
        yield f"set {name}", partial(_reads_back, bench, name) if bench.twin or may_write else "--write sets it to what it reads"
    for name, member in members(bench.cls).items():
        if isinstance(member, Action):
            yield f"run {name}", partial(_runs, bench, name) if bench.twin and not member.takes_value else "only a twin's, without a value"
    yield "process killed", partial(_recovers, bench, bench.kill)
    yield "instrument hung", partial(_recovers, bench, bench.silence) if bench.twin else "it needs a twin"
    yield "link cut", partial(_recovers, bench, bench.cut) if bench.twin or not is_own else "it needs a twin"
    yield "interpreter lock", partial(_lets_go, bench, is_own)


def check(bench: Bench, *, may_write: bool, is_own: bool) -> bool:
    """Prints a line for each check, and says whether none has failed."""
    is_fit = True
    for what, do in _checks(bench, may_write, is_own):
        try:
            print(f"skipped {what}: {do}" if isinstance(do, str) else f"ok      {what}: {do()}", flush=True)
        except (Unfit, Crashed, OSError, DeviceError) as error:
            print(f"FAILED  {what}: {error}", flush=True)
            is_fit = False
            if what == "open":
                break
    return is_fit
