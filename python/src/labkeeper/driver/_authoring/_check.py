"""`driver run` and `driver check`: show a driver's tags on the test bench, and test it against the
faults that it will meet in a site.
"""

from __future__ import annotations

import contextlib
import itertools
import math
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from ..._formats._output import echo, printable
from ..._formats._time import seconds
from .._declarations._array import describe
from .._declarations._class import Action, declared_cleanups, members, setters
from .._execution._long_setters import CLEANUP_FAILED
from .._links._link import DeviceError
from .._site_file import tags
from ..bench import Bench, Crashed

# A lease lasts 1.5 s. Of that, 0.3 s pass until the next renewal, and 0.1 s until the renewal
# reaches the process.
GIL_HELD_MAX_S = 1.0
# The defaults of site.toml for a device's polling interval and for the timeout of a readback.
POLL_S = 0.5
VERIFY_S = 2.0


class CheckFailed(Exception):
    """A check has failed."""


def _readable(bench: Bench) -> list[str]:
    return [name for name, member in members(bench.cls).items() if not isinstance(member, Action)]


def _formatted(bench: Bench, name: str) -> str:
    value = bench.read(name)
    if value is None:
        return "no value"
    member = members(bench.cls)[name]
    return (
        f"{repr(value) if member.element is None else describe(value)} "
        f"{member.keys.get('unit', '')}"
    ).strip()


def watch(bench: Bench, count: int | None) -> None:
    """Prints all tags twice per second. On a terminal, the table is updated in place. A tag with
    `poll=None` is read only once.
    """
    names = _readable(bench)
    texts = dict[str, str]()
    for refresh in itertools.islice(itertools.count(), count):
        time.sleep(POLL_S if refresh else 0)
        rows = []
        for name in names:
            try:
                if members(bench.cls)[name].keys.get("poll", True):
                    texts[name] = _formatted(bench, name)
                elif not refresh:
                    texts[name] = f"{_formatted(bench, name)} (read once)"
            except (OSError, DeviceError) as error:
                texts[name] = f"bad: {error}"
            rows.append(f"{name:{max(map(len, names))}}  {printable(texts[name])}")

        if refresh and sys.stdout.isatty():
            sys.stdout.write(f"\x1b[{len(rows)}F\x1b[J")
        echo("\n".join(rows), flush=True)


def _check_open(bench: Bench) -> str:
    began = time.monotonic()
    bench.open()
    return f"in {time.monotonic() - began:.2f} s"


def _check_getter(bench: Bench, name: str) -> str:
    bench.open()
    allowed = min(
        bench.timeout, seconds(members(bench.cls)[name].keys.get("poll") or bench.timeout)
    )
    began = time.monotonic()
    text = _formatted(bench, name)
    if (took := time.monotonic() - began) > allowed:
        raise CheckFailed(f"it took {took:.2f} s of {allowed:g} s; raise its poll or the timeout")
    return f"{text} in {took * 1000:.1f} ms"


def _check_x(bench: Bench, name: str, x: str) -> str:
    if any(getattr(members(bench.cls).get(each), "element", None) is None for each in (name, x)):
        raise CheckFailed(f"{name} and its x, {x}, must both be array tags of the class")

    rows = bench.read(name)
    x_values = bench.read(x)
    if rows is None or x_values is None:
        return "no value to compare"
    while len(rows) and hasattr(rows[0], "__len__"):
        rows = rows[0]
    if len(rows) != len(x_values):
        raise CheckFailed(f"{name} has {len(rows)} points, but {x} has {len(x_values)}")
    return f"{x} has the same {len(rows)} points"


def _test_values(bench: Bench, name: str) -> list[Any]:
    """Returns the tag's current value, after another one if a twin can be set to that."""
    keys = tags(bench.cls)[name]
    kind = members(bench.cls)[name].kind
    current = bench.read(name)
    if current is None:
        raise CheckFailed("it has no value that could be written back")
    if not bench.twin or kind is str:
        return [current]

    codes = [] if kind is bool else list(keys.get("labels", ()))
    candidates = (
        codes
        or list(keys.get("limits", {}).values())
        or [not current if kind is bool else current + 1]
    )
    others = [other for other in map(kind, candidates) if other != current]
    return [*others[:1], current]


def _check_setter(bench: Bench, name: str) -> str:
    """Checks a setter. A twin is set to another value and back. A real instrument is only set to
    its current value.
    """
    values = _test_values(bench, name)
    verify = tags(bench.cls)[name].get("verify", {})
    for value in values:
        tolerance = max(
            verify.get("tolerance", 0),
            0 if isinstance(value, str) else verify.get("relative", 0) * abs(value),
        )
        bench.write(name, value)
        deadline = time.monotonic() + VERIFY_S
        while (got := bench.read(name)) != value and not (
            isinstance(got, int | float) and math.isclose(got, value, abs_tol=tolerance)
        ):
            if time.monotonic() > deadline:
                raise CheckFailed(
                    f"set to {value!r}, it reads {got!r}; correct the setter, or give the tag a "
                    "tolerance"
                )
            time.sleep(0.1)
    return "reads back " + " and ".join(map(repr, values))


def _check_cleanup(bench: Bench, name: str) -> str:
    """Stops a long setter after its first step."""
    bench.write(name, _test_values(bench, name)[0], wait=False)
    if bench.read(f"{name}_done"):
        return "not called, because the setter has returned in its first step"

    bench.run(members(bench.cls)[name].keys["stop"])
    _, has_failed, error = bench.read(f"{name}_progress").partition(CLEANUP_FAILED)
    if has_failed:
        raise CheckFailed(error)
    return "done after a stop"


def _check_action(bench: Bench, name: str) -> str:
    bench.run(name)
    return "done"


def _check_recovery(bench: Bench, inject_fault: Callable[[], None]) -> str:
    """Injects a fault before each getter. The getter may fail once, with an expected error, and
    must then work again.
    """
    for name in _readable(bench)[: 1 if inject_fault == bench.kill else None]:
        bench.open()
        inject_fault()
        try:
            with contextlib.suppress(OSError, DeviceError):
                bench.read(name)
        finally:
            if bench.twin:
                bench.silence(False)
        bench.read(name)
    return "read again"


def _check_gil(bench: Bench, is_own: bool) -> str:
    held = f"held for at most {bench.longest_silence:.2f} s"
    if (
        is_own
        and bench.longest_silence > GIL_HELD_MAX_S
        and any("access" in keys for keys in tags(bench.cls).values())
    ):
        raise CheckFailed(
            f"{held}, so the lease's timer could kill the process; run it under `labkeeper driver "
            "host`"
        )
    return held


def _list_checks(
    bench: Bench, may_write: bool, is_own: bool
) -> Iterator[tuple[str, Callable[[], str] | str]]:
    """Yields each check's name with its function, or with the reason why it is skipped."""
    yield "open", partial(_check_open, bench)
    for name in _readable(bench):
        yield f"read {name}", partial(_check_getter, bench, name)
        if x := members(bench.cls)[name].keys.get("x"):
            yield f"x of {name}", partial(_check_x, bench, name, x)

    for name in setters(bench.cls):
        yield (
            f"set {name}",
            partial(_check_setter, bench, name)
            if bench.twin or may_write
            else "pass --write to write its value back",
        )

    for name in declared_cleanups(bench.cls):
        yield (
            f"clean up {name}",
            partial(_check_cleanup, bench, name) if bench.twin else "it needs a twin",
        )

    for name, member in members(bench.cls).items():
        if isinstance(member, Action):
            yield (
                f"run {name}",
                partial(_check_action, bench, name)
                if bench.twin and not member.parameters.names
                else "needs a twin and no argument",
            )

    yield "process killed", partial(_check_recovery, bench, bench.kill)
    yield (
        "instrument hung",
        partial(_check_recovery, bench, bench.silence) if bench.twin else "it needs a twin",
    )
    yield (
        "link cut",
        partial(_check_recovery, bench, bench.cut)
        if bench.twin or not is_own
        else "it needs a twin",
    )
    yield "interpreter lock", partial(_check_gil, bench, is_own)


def check(bench: Bench, *, may_write: bool, is_own: bool) -> bool:
    """Prints a line for each check. Returns true if none has failed."""
    has_passed = True
    for label, run_check in _list_checks(bench, may_write, is_own):
        try:
            echo(
                f"skipped {label}: {run_check}"
                if isinstance(run_check, str)
                else f"ok      {label}: {run_check()}",
                flush=True,
            )
        except (CheckFailed, Crashed, OSError, DeviceError) as error:
            echo(f"FAILED  {label}: {error}", flush=True)
            has_passed = False
            if label == "open":
                break
    return has_passed
