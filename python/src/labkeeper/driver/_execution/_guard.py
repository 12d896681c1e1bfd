"""Makes every call of a setter or an action pass the node's write guard, whichever code calls it.

    setter or action ── ask ──► node: lease, deadline, holds, interlocks ── permission for a time ──► the method runs

The time of a permission counts from before the question. A delay in the network or a stall of
either computer can therefore only shorten it, and the two clocks need not agree.
"""  # noqa: E501

from __future__ import annotations

import contextlib
import functools
import inspect
import threading
import time
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass
from typing import Any

from ..._rpc._wire import to_value
from .._declarations._class import Action, Driver, Member, Tag, members, setters
from .._links._link import Link, WriteRefused, is_method_thread
from ._harmless import is_harmless, is_plain_query

# A permission that has expired on its way is requested again. Three in a row mean that the node is
# too far away, not briefly stalled.
ASKS_MAX = 3
# The pause between two questions about the write that has ended a thread. An interlock takes longer
# to recover.
RETRY_S = 0.5


@dataclass(frozen=True)
class _Call:
    """A getter, setter or action that is running."""

    tag: str
    write: dict[str, Any] | None = None
    """The subject of the question to the node. None for the method that the node has requested."""
    checks_sends: bool = False
    is_cleaning_up: Callable[[], bool] | None = None
    """For a step of a long setter, tells whether a send belongs to a cleanup within the step."""


class _ThreadState(threading.local):
    call: _Call | None = None
    restriction = ""
    skips_refused = False
    on_refused: Callable[[str], None] | None = None
    refused: dict[str, Any] | None = None


class Guard:
    """`ask` sends the fields of an `Ask` and returns the `Permission`. It is None on a test bench
    and under a node without a guard.
    """

    def __init__(
        self, ask: Callable[[dict[str, Any]], Any] | None = None, link: str = "none"
    ) -> None:
        self._ask = ask
        self._link = link
        self._thread = _ThreadState()
        self._ending_setters: set[str] = set()

    @property
    def is_active(self) -> bool:
        return self._ask is not None

    def install(self, cls: type[Driver]) -> None:
        """Wraps the methods of the class and its bases, so that `super()` and aliases are also
        guarded. A process runs only one class.
        """
        found = members(cls)
        tags = {method: tag for tag, method in setters(cls).items()} | {
            name: name for name in found if isinstance(found[name], Action)
        }
        for base in cls.__mro__:
            for name, attribute in list(vars(base).items()):
                if isinstance(attribute, Action):
                    attribute._wrap(functools.partial(self._wrap_write, cls, attribute))
                elif isinstance(attribute, Tag):
                    attribute._wrap(self._wrap_getter)
                elif inspect.isfunction(attribute):
                    written = vars(attribute).get("writes")
                    tag = written.name if written else tags.get(name)
                    if tag in found:
                        setattr(base, name, self._wrap_write(cls, found[tag], attribute))
        Link._before_send = self._check_send

    @contextlib.contextmanager
    def requested(self, member: Member) -> Iterator[None]:
        """Runs a setter or a step of an action for the node. On its own link, the node checks each
        send itself.
        """
        if self._link != "tcp":
            self._obtain(None)
        with self._setting(
            "call",
            _Call(member.name, checks_sends=self._link != "tcp" and not isinstance(member, Action)),
        ):
            yield

    @contextlib.contextmanager
    def event(
        self, driver: Driver, method: object, restriction: str, on_refused: Callable[[str], None]
    ) -> Iterator[None]:
        """Runs an `@on` method. `restriction` names a forced or held tag, which a write outside a
        setter could change unchecked.
        """
        if getattr(method, "uses_setters", False) or self._link == "none":
            restriction = ""
        with self._setting("restriction", restriction), self._setting("on_refused", on_refused):
            if restriction and not has_link(driver) and not is_harmless(driver, method):
                raise self._refusal(
                    f"not called, because it lacks uses_setters=True and {restriction}"
                )
            if self._link != "tcp":
                self._obtain(None)
            yield

    @contextlib.contextmanager
    def setter_step(
        self, member: Member, value: Any, is_cleaning_up: Callable[[], bool]
    ) -> Iterator[None]:
        """Runs a step of a long setter. The node checks its value before the step, and before each
        send outside its cleanup.
        """
        write = {"tag": member.name, "value": _written_value(member, [value])}
        self._obtain(write)
        call = _Call(member.name, write, checks_sends=True, is_cleaning_up=is_cleaning_up)
        with self._setting("call", call):
            yield

    def may_clean_up(self) -> bool:
        """Returns whether the node would allow a cleanup's sends during the current request."""
        try:
            self._obtain(None)
        except WriteRefused:
            return False
        return True

    @contextlib.contextmanager
    def setter_cleanup(self, tag: str) -> Iterator[None]:
        """Runs the cleanup of a long setter. It must reach the instrument although the value is
        refused, so it needs only the lease.
        """
        self._ending_setters.add(tag)
        try:
            with self._setting("call", _Call(tag, checks_sends=True)):
                yield
        finally:
            self._ending_setters.discard(tag)

    def skipping_refused(self) -> contextlib.AbstractContextManager[None]:
        """Skips refused writes instead of raising. A driver that cannot be opened could not receive
        its safe values.
        """
        return self._setting("skips_refused", True)

    def wait_until_allowed(self) -> None:
        """Waits until the node would allow the write that it has last refused for this thread."""
        while (
            self._ask and self._ask({"write": self._thread.refused, "is_background": True}).refusal
        ):
            time.sleep(RETRY_S)

    @contextlib.contextmanager
    def _setting(self, name: str, value: object) -> Iterator[None]:
        previous = getattr(self._thread, name)
        setattr(self._thread, name, value)
        try:
            yield
        finally:
            setattr(self._thread, name, previous)

    def _obtain(self, write: dict[str, Any] | None) -> None:
        if not self._ask:
            return

        for _ in range(ASKS_MAX):
            monotonic_ns = time.monotonic_ns()
            wall_ns = time.time_ns()
            permission = self._ask({"write": write, "is_background": not is_method_thread()})
            if permission.refusal:
                break
            # The monotonic clock may stop while the computer sleeps, and the wall clock may be set
            # back.
            if (
                max(time.monotonic_ns() - monotonic_ns, time.time_ns() - wall_ns)
                < permission.valid_ns
            ):
                return

        self._thread.refused = write
        reason = permission.refusal or "the node's permission arrived too late"
        raise self._refusal(
            f"the write of {write['tag']} was refused: {reason}" if write else reason
        )

    def _refusal(self, reason: str) -> WriteRefused:
        """Reports the refusal of an `@on` method here, because the method may catch the
        exception.
        """
        if self._thread.on_refused:
            self._thread.on_refused(reason)
        return WriteRefused(reason)

    def _check_send(self, data: bytes) -> None:
        call = self._thread.call
        if call and call.checks_sends:
            try:
                self._obtain(None if call.tag in self._ending_setters else call.write)
            except WriteRefused:
                # A setter without a declared cleanup starts its own within the refused step, before
                # the runtime can end the setter.
                if not call.is_cleaning_up or not call.is_cleaning_up():
                    raise
                self._obtain(None)
        elif not call and self._thread.restriction and not is_plain_query(data):
            raise self._refusal(
                f"only getters and setters may use the link, because {self._thread.restriction}"
            )

    def _wrap_getter(self, getter: Callable[[Any], Any]) -> Callable[[Any], Any]:
        @functools.wraps(getter)
        def unrestricted(driver: Any) -> Any:
            if not self._thread.restriction:
                return getter(driver)
            with self._setting("restriction", ""):
                return getter(driver)

        return unrestricted

    def _wrap_write(
        self, cls: type, member: Member, method: Callable[..., Any]
    ) -> Callable[..., Any]:
        @functools.wraps(method)
        def guarded(driver: Any, /, *arguments: Any, **keywords: Any) -> Any:
            if type(driver) is not cls or (
                self._thread.call and self._thread.call.tag == member.name
            ):
                return method(driver, *arguments, **keywords)

            write = {
                "tag": member.name,
                "value": _written_value(member, [*arguments, *keywords.values()]),
            }
            # The sends of an action are not checked, because its cleanup must reach the instrument.
            call = _Call(member.name, write, checks_sends=not isinstance(member, Action))
            try:
                self._obtain(write)
            except WriteRefused as refusal:
                if not self._thread.skips_refused:
                    raise
                print(f"skipped: {refusal}")
                return None

            with self._setting("call", call):
                result = method(driver, *arguments, **keywords)
            return self._guard_steps(call, result) if inspect.isgenerator(result) else result

        return guarded

    def _guard_steps(
        self, call: _Call, steps: Generator[Any, Any, Any]
    ) -> Generator[Any, Any, Any]:
        try:
            while True:
                self._obtain(call.write)
                with self._setting("call", call):
                    try:
                        progress = next(steps)
                    except StopIteration as end:
                        return end.value
                yield progress
        finally:
            with self._setting("call", call):
                steps.close()


def has_link(driver: Driver) -> bool:
    """Returns whether the runtime can see the driver's exchanges with its instrument."""
    return isinstance(driver.link, Link) and type(driver.link) is not Link


def _written_value(member: Member, arguments: list[Any]) -> Any:
    """Returns the value of a call for the node, or None if it is not a value of the tag. It then
    does not count as the safe value.
    """
    if isinstance(member, Action) and not member.takes_value:
        return to_value(True)
    with contextlib.suppress(TypeError, ValueError, OverflowError):
        if arguments and (value := member.plain(arguments[0])) is not None:
            return to_value(value)
    return None
