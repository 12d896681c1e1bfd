"""Delivers a site's data to the GUI thread, which never waits for a node.

    watch thread ─► newest update of each tag ────┐
    operations (serial), queries ─► results ──────┴─► a timer in the GUI thread ─► widgets

There is no Qt signal per sample, so no queue grows while the GUI is busy.
"""

from __future__ import annotations

import math
import re
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from typing import Any
from weakref import WeakMethod, WeakSet

from qtpy.compat import isalive
from qtpy.QtCore import QCoreApplication, QObject, QTimer, Signal
from qtpy.QtWidgets import QWidget

from .._client._sync import Lab
from .._plans._tags import READ_TIMEOUT_S, RECONNECT_S, covering
from ..errors import Expired, LabError
from ..tables import Update
from ..types import Reading

# The GUI thread takes updates twenty times per second. That is twice per update of a default watch,
# and faster than a user can read.
TAKE_EVERY_MS = 50
# The delay before retrying a watch that was refused or found no node at its start.
RETRY_AFTER_S = 1.0
# A new widget restarts the watch. If that takes as long as a running watch needs to detect a lost
# node, the values are marked as well.
RESTART_MAX_S = READ_TIMEOUT_S + RECONNECT_S
_NO_NODE = "no node answers"
# An operation that has been queued for longer than a failover plus a takeover is dropped, because
# the user may not want it any more.
QUEUED_MAX_S = 5.0
# Allows concurrent queries for alarms, control locks, a command and a history.
QUERIES_MAX = 4

# Names are validated here, because one malformed name would make the node refuse the watch that all
# widgets share.
_NAME = "[A-Za-z0-9][A-Za-z0-9_.-]{0,63}"

Done = Callable[[Any], object]


class Feed(QObject):
    """Watches the tags that its widgets show. `trouble` is the reason why there are no values, or
    empty. `troubleChanged` emits it.

    Args:
        lab: The blocking client.
        hz: The most updates per second, from 1 to 50.
        parent: The Qt parent.

    Examples:
        >>> feed = Feed(lab, hz=5)
        >>> label = ValueLabel(feed, "cryo/chiller-1/flow")
    """

    troubleChanged = Signal(str)
    closing = Signal()

    def __init__(self, lab: Lab, hz: int = 10, parent: QObject | None = None) -> None:
        if (application := QCoreApplication.instance()) is None:
            raise RuntimeError("create the QApplication before the Feed")

        super().__init__(parent)
        self.lab = lab
        self.trouble = "connecting"
        self._reader = _Reader(lab, hz)
        self._latest: dict[str, Update | None] = {}
        self._subscribers: dict[str, list[_Subscriber]] = {}
        self._due: set[_Subscriber] = set()
        self._results: deque[tuple[QObject, Done, Future[Any]]] = deque()
        self._operations = ThreadPoolExecutor(1, "labkeeper operation")
        self._queries = ThreadPoolExecutor(QUERIES_MAX, "labkeeper query")
        self._timer = QTimer(self)
        self._timer.timeout.connect(self._take)
        self._timer.start(TAKE_EVERY_MS)
        application.aboutToQuit.connect(self.close)
        stopped = self._reader.stopped
        self.destroyed.connect(lambda: stopped.set())
        _feeds.add(self)

    @staticmethod
    def default() -> Feed:
        """Returns the feed for widgets that were created without one. That is the only open feed,
        or else a new one for `Lab()`.

        Examples:
            >>> Feed.default() is feed
            True
        """
        feeds = [feed for feed in _feeds if not feed._reader.stopped.is_set()]
        if len(feeds) > 1:
            raise RuntimeError(
                "several feeds are open, so a widget could operate the wrong site: pass a feed to "
                "each widget"
            )
        return feeds[0] if feeds else Feed(Lab(), parent=QCoreApplication.instance())

    def subscribe(self, tag: str, show: Callable[[str], object], *, hidden: bool = False) -> None:
        """Calls a widget's method whenever a tag is updated, while the widget exists and is
        visible.

        Args:
            tag: One tag, not a glob.
            show: A method of a widget. It is called with the tag's name.
            hidden: Also calls it while the widget is hidden.

        Examples:
            >>> from qtpy.QtWidgets import QLabel
            >>> class Quality(QLabel):
            ...     def show_tag(self, tag: str) -> None:
            ...         self.setText(feed.problem(tag) or "good")
            >>> label = Quality()
            >>> feed.subscribe("cryo/chiller-1/flow", label.show_tag)
        """
        if not re.fullmatch(f"{_NAME}/{_NAME}/{_NAME}", tag):
            raise ValueError(f"{tag!r} is not a tag: use segment/device/tag")
        subscriber = _Subscriber(tag, show, hidden)
        self._subscribers.setdefault(tag, []).append(subscriber)
        self._due.add(subscriber)

    def reading(self, tag: str) -> Reading | None:
        """Returns the newest reading of a subscribed tag. If there is none, `problem` returns the
        reason.

        Args:
            tag: A subscribed tag.

        Examples:
            >>> if (reading := feed.reading("cryo/chiller-1/flow")) is not None:
            ...     print(reading.value)
        """
        update = self._latest.get(tag)
        if update is None:
            return None
        return replace(update[tag], quality="bad:disconnected") if self.trouble else update[tag]

    def problem(self, tag: str) -> str:
        """Returns a short reason why a tag has no good value, or an empty string if it has one.

        Args:
            tag: A subscribed tag.

        Examples:
            >>> feed.problem("cryo/chiller-1/flow")
            'connecting'
        """
        if tag == "":
            return "no tag"

        reading = self.reading(tag)
        if reading is not None:
            return reading.quality.partition(":")[2].replace("_", " ")
        return (
            "no such tag"
            if tag in self._latest
            else "connecting"
            if self.trouble in ("", "connecting")
            else "disconnected"
        )

    def do(self, owner: QObject, deed: Callable[[], object], done: Done) -> None:
        """Runs an operation in a worker thread, after all earlier ones. After more than 5 s in the
        queue, it fails with `Expired` instead.

        Args:
            owner: The object that must still exist for `done` to be called.
            deed: The operation, as a function without arguments.
            done: Is called in the GUI thread with the result or the exception.

        Examples:
            >>> label = ValueLabel(feed)
            >>> feed.do(
            ...     label, lambda: lab.note("shift started"), lambda result: label.say(str(result))
            ... )
        """
        queued_at = time.monotonic()

        def run_unless_expired() -> object:
            if time.monotonic() - queued_at > QUEUED_MAX_S:
                raise Expired(
                    "the operation was queued for too long, and was not sent",
                    "LAB3008",
                    "Repeat it if it is still needed.",
                )
            return deed()

        self._submit(self._operations, owner, run_unless_expired, done)

    def ask(self, owner: QObject, question: Callable[[], object], done: Done) -> None:
        """Like `do`, but for queries, which may run late and in any order. They do not delay
        operations.

        Args:
            owner: The object that must still exist for `done` to be called.
            question: The query, as a function without arguments.
            done: Is called in the GUI thread with the result or the exception.

        Examples:
            >>> label = ValueLabel(feed)
            >>> feed.ask(label, lab.holders, lambda result: label.say(str(result)))
        """
        self._submit(self._queries, owner, question, done)

    def poll(
        self, widget: QWidget, every_ms: int, question: Callable[[], object], done: Done
    ) -> None:
        """Repeats a query while the widget is visible. Only one query runs at a time.

        Args:
            widget: The widget that shows the result.
            every_ms: The pause between a result and the next query.
            question: The query, as a function without arguments.
            done: Is called in the GUI thread with each result or exception.

        Examples:
            >>> label = ValueLabel(feed)
            >>> feed.poll(label, 1_000, lab.holders, lambda result: label.say(str(result)))
        """
        timer = QTimer(widget)
        timer.setSingleShot(True)

        def on_result(result: object) -> None:
            timer.start(every_ms)
            done(result)

        timer.timeout.connect(
            lambda: (
                self.ask(widget, question, on_result)
                if widget.isVisible()
                else timer.start(TAKE_EVERY_MS)
            )
        )
        timer.start(0)

    def close(self) -> None:
        """Finishes the queued operations, releases control locks, and stops. It is called when the
        application quits.

        Examples:
            >>> feed.close()
            >>> feed.trouble
            'closed'
        """
        if self._reader.stopped.is_set():
            return
        self._reader.stopped.set()
        self._timer.stop()
        self._queries.shutdown(wait=False)
        self._operations.shutdown()
        self.closing.emit()
        self._show({}, "closed")

    def _resubscribe(self, old: str, new: str, show: Callable[[str], object]) -> None:
        """Moves a subscription to another tag. An empty name means no tag."""
        previous = next(
            (
                subscriber
                for subscriber in self._subscribers.get(old, ())
                if subscriber.show() == show
            ),
            None,
        )
        if new:
            self.subscribe(new, show)
        if previous:
            self._forget(previous)

    def _submit(
        self, pool: ThreadPoolExecutor, owner: QObject, work: Callable[[], object], done: Done
    ) -> None:
        # Widgets can be destroyed while the interpreter exits. The main thread has then ended, and
        # a pool refuses new work.
        if not self._reader.stopped.is_set() and threading.main_thread().is_alive():
            pool.submit(work).add_done_callback(
                lambda future: self._results.append((owner, done, future))
            )

    def _take(self) -> None:
        if self._reader.selectors != self._subscribers.keys():
            self._reader.selectors = frozenset(self._subscribers)
        self._show(*self._reader.take())
        while self._results:
            owner, done, future = self._results.popleft()
            if isalive(owner):
                done(future.exception() or future.result())

    def _show(self, updates: dict[str, Update | None], trouble: str) -> None:
        has_changed = trouble != self.trouble
        self.trouble = trouble
        self._latest.update(
            (tag, update) for tag, update in updates.items() if tag in self._subscribers
        )
        for tag in self._subscribers if has_changed else updates:
            self._due.update(self._subscribers.get(tag, ()))

        for subscriber in list(self._due):
            if subscriber not in self._due:
                continue  # An earlier callback has ended this subscription.

            show = subscriber.show()
            if show is None or not isalive(show.__self__):
                self._forget(subscriber)
            elif subscriber.hidden or (
                show.__self__.isVisible() and not show.__self__.visibleRegion().isEmpty()
            ):
                self._due.discard(subscriber)
                show(subscriber.tag)

        if has_changed:
            self.troubleChanged.emit(trouble)

    def _forget(self, subscriber: _Subscriber) -> None:
        self._due.discard(subscriber)
        self._subscribers[subscriber.tag].remove(subscriber)
        if not self._subscribers[subscriber.tag]:
            del self._subscribers[subscriber.tag]
            self._latest.pop(subscriber.tag, None)
            # This forces a restart of the watch, which a widget needs if it subscribes to the tag
            # again before the next tick.
            self._reader.selectors -= {subscriber.tag}


_feeds: WeakSet[Feed] = WeakSet()


class _Subscriber:
    def __init__(self, tag: str, show: Any, hidden: bool) -> None:
        self.tag = tag
        self.hidden = hidden
        self.show: WeakMethod[Any] = WeakMethod(show)


class _Reader:
    """The thread that runs the watch. It does not use Qt."""

    def __init__(self, lab: Lab, hz: int) -> None:
        self.selectors: frozenset[str] = frozenset()
        self.stopped = threading.Event()
        self._lock = threading.Lock()
        self._updates: dict[str, Update | None] = {}
        self._error = "connecting"
        self._restart_deadline = math.inf
        threading.Thread(
            target=self._run, args=(lab, hz), name="labkeeper feed", daemon=True
        ).start()

    def take(self) -> tuple[dict[str, Update | None], str]:
        """Returns the latest update of each changed tag (`None` if the site lacks the tag), and the
        current error text.
        """
        with self._lock:
            updates = self._updates
            self._updates = {}
            return updates, self._error or (
                _NO_NODE if time.monotonic() > self._restart_deadline else ""
            )

    def _run(self, lab: Lab, hz: int) -> None:
        while not self.stopped.wait(TAKE_EVERY_MS / 1e3):
            try:
                if selectors := self.selectors:
                    self._watch(lab, hz, selectors)
            except Exception as error:
                # Any exception is reported, because frozen values must not look live.
                self._error = error.message if isinstance(error, LabError) else repr(error)
                self.stopped.wait(RETRY_AFTER_S)

    def _watch(self, lab: Lab, hz: int, selectors: frozenset[str]) -> None:
        self._restart_deadline = time.monotonic() + RESTART_MAX_S
        with closing(lab.watch(covering(selectors), hz=hz, idle=True, must_exist=False)) as updates:
            for number, update in enumerate(updates):
                with self._lock:
                    self._updates.update(dict.fromkeys(update.removed if number else selectors))
                    self._updates.update(dict.fromkeys(update, update))
                    self._error = "" if update.connected else _NO_NODE
                    self._restart_deadline = math.inf
                if self.stopped.is_set() or self.selectors is not selectors:
                    return
