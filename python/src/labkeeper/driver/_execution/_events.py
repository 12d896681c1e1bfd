"""Delivers the changes of tags to a driver's `@on` methods.

    node's API ── one watch thread for each subscription ──► backlog ── the node gives the main thread a turn ──► method

A method runs only on the node's request, like a getter. It therefore never overlaps with another
method, and passes the write guard.
"""  # noqa: E501

from __future__ import annotations

import contextlib
import fnmatch
import math
import tempfile
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ...errors import BadQuality, LabError
from .._declarations._class import Driver, Value, handlers
from .._links._errors import is_visa_error
from .._links._link import DeviceError
from ._guard import Guard, has_link
from ._interrupts import Interrupted
from ._port import ConfigError, printable
from ._transactions import Transactions

if TYPE_CHECKING:
    from ..._client._sync import Lab
    from ...types import Reading

# The most changes that wait for their methods. It holds 20 s of one tag at the highest rate, or the
# first readings of a large glob.
BACKLOG_MAX = 1_000
# The highest rate of a watch.
WATCH_HZ = 50
# The pause after a failed watch. A new token or tag takes a user much longer.
RETRY_S = 2.0
# How long a refused write, a bug or an overflow of the backlog is reported. It is long enough for
# the alarm to be seen and recorded.
REPORT_S = 60.0


class Events:
    def __init__(
        self,
        driver: Driver,
        on_waiting: Callable[[], None],
        guard: Guard | None = None,
        transactions: Transactions | None = None,
    ) -> None:
        self.transaction = transactions.local if transactions else contextlib.nullcontext
        self._calls: dict[str, Callable[[], None]] = {}
        self._driver = driver
        self._on_waiting = on_waiting
        self._guard = guard or Guard()
        self.subscriptions = handlers(type(driver))
        self._backlog: deque[tuple[str, Reading | None]] = deque(maxlen=BACKLOG_MAX)
        self._problems: dict[str, str] = {}
        self._refusals: dict[str, tuple[str, float]] = {}
        self._dropped = 0
        self._dropped_at = -math.inf

    def is_waiting(self) -> bool:
        return bool(self._backlog)

    def problem(self) -> str:
        """Returns why changes are not being handled, or an empty text."""
        refusals = {
            method: text
            for method, (text, at) in self._refusals.items()
            if time.monotonic() < at + REPORT_S
        }
        problems = [f"{subject}: {text}" for subject, text in (refusals | self._problems).items()]
        if time.monotonic() < self._dropped_at + REPORT_S:
            problems.append(
                f"{self._dropped} changes were dropped, because the @on methods are too slow"
            )
        return printable("; ".join(problems)).encode()[:250].decode(errors="ignore")

    def subscribe(self, credentials: Any, hello: Any) -> None:
        """Starts the watches. A driver host has its own token, because the node sends it none."""
        from ..._client._sync import Lab

        def connect() -> Lab:
            token = None if hello.link == "host" else credentials.token
            # Windows cannot open a temporary file for a second time, so the file is in a temporary
            # directory.
            with tempfile.TemporaryDirectory() as folder:
                (ca := Path(folder, "ca.crt")).write_text(credentials.authority, "ascii")
                return Lab(credentials.endpoint, token=token, ca=credentials.authority and ca)

        for method, selector in self.subscriptions:
            threading.Thread(
                target=self._watch_forever,
                args=(connect, method, selector),
                name=f"on {selector}",
                daemon=True,
            ).start()

    def simulate(self, tag: str, value: Value | None) -> int:
        """Queues a change that the test bench has sent. Returns the number of methods that will
        receive it.
        """
        from datetime import UTC, datetime

        from ...types import Reading

        methods = [
            method for method, selector in self.subscriptions if fnmatch.fnmatchcase(tag, selector)
        ]
        if not methods:
            subscribed = ", ".join(selector for _, selector in self.subscriptions) or "none"
            raise ConfigError(
                f"{type(self._driver).__name__} does not subscribe to {tag}; it subscribes to: "
                f"{subscribed}"
            )

        quality = "bad:no_value" if value is None else "good"
        reading = Reading(
            tag, value, "", quality, datetime.now(UTC), "", None, "", "", "read", None, "", {}, None
        )
        for method in methods:
            self._add(method, reading)
        return len(methods)

    def handle_next(self, restriction: str = "") -> None:
        """Calls a method with the oldest change. A change is delivered at most once, even if the
        method fails.
        """
        if not self._backlog:
            return
        method, reading = self._backlog.popleft()

        def on_refused(reason: str) -> None:
            self._refusals[method] = reason, time.monotonic()

        try:
            handler = getattr(self._driver, method)
            with self._guard.event(self._driver, handler, restriction, on_refused):
                if reading is None:
                    self._calls[method]()
                else:
                    with self.transaction():
                        handler(reading)
        except BadQuality:
            # The method has used a bad reading as a number. The device of that tag has its own
            # alarm.
            pass
        except Interrupted:
            raise
        except BaseException as error:
            self._handle_error(method, error)
        else:
            self.report(method, "")
        finally:
            if self._backlog:
                self._on_waiting()

    def _handle_error(self, method: str, error: BaseException) -> None:
        """Raises if the node must know, because the instrument or its link may be affected."""
        expected = (OSError, DeviceError, ConfigError, LabError, *self._driver.expected)
        if isinstance(error, expected) or (isinstance(error, Exception) and is_visa_error(error)):
            self.report(method, str(error) or type(error).__name__)
            if isinstance(error, LabError):
                raise DeviceError(str(error)) from error
            raise error

        # The next call may succeed before a poll has seen this failure.
        text = f"{type(error).__name__}: {error}"
        if self._refusals.get(method, ("",))[0] != text:
            traceback.print_exception(error)
        self._refusals[method] = text, time.monotonic()

        if has_link(self._driver):
            raise DeviceError(text) from error

    def call_soon(self, name: str, function: Callable[[], None]) -> None:
        """Queues a call on behalf of the driver's member `name`, unless one is waiting."""
        self._calls[name] = function
        if (name, None) not in self._backlog:
            self._add(name, None)

    def _add(self, method: str, reading: Reading | None) -> None:
        if len(self._backlog) == BACKLOG_MAX:
            self._dropped_at = time.monotonic()
            self._dropped += 1
        self._backlog.append((method, reading))
        self._on_waiting()

    def report(self, subject: str, problem: str) -> None:
        if not problem:
            self._problems.pop(subject, None)
        elif self._problems.get(subject) != problem:
            self._problems[subject] = problem
            print(f"@on {subject}: {problem}")

    def _watch_forever(self, connect: Callable[[], Lab], method: str, selector: str) -> None:
        delivered: dict[str, tuple[object, str]] = {}
        while True:
            try:
                with connect() as lab:
                    self._watch(lab, method, selector, delivered)
            except (LabError, ValueError, OSError) as error:
                needs_token = isinstance(error, LabError) and error.code.startswith("LAB80")
                problem = (
                    f"{error.code} {error.message}" if isinstance(error, LabError) else str(error)
                )
                self.report(
                    selector,
                    problem
                    + (
                        "; restart the driver. A driver host needs LABKEEPER_TOKEN, and a site "
                        "below feature level 6 needs [drivers] token_file in node.toml"
                        if needs_token
                        else ""
                    ),
                )
            time.sleep(RETRY_S)

    def _watch(
        self, lab: Lab, method: str, selector: str, delivered: dict[str, tuple[object, str]]
    ) -> None:
        existing: set[str] = set()
        for update in lab.watch(selector, hz=WATCH_HZ, idle=True, must_exist=False):
            existing = (
                (existing - set(update.removed)) | set(update)
                if update or update.removed
                else existing
            )
            self.report(
                selector,
                "no node responds"
                if not update.connected
                else ""
                if existing
                else "the site has no such tag",
            )
            for tag, reading in update.items():
                if delivered.get(tag) != (reading.value, reading.quality):
                    delivered[tag] = reading.value, reading.quality
                    self._add(method, reading)
