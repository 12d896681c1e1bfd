"""Brings a site to the GUI thread, which never waits for a node.

    watch, in a thread ─► newest update of each tag ─┐
    deeds, one at a time; questions ─► results ──────┴─► a timer in the GUI thread ─► widgets

There is no signal for each sample, so no queue grows while the GUI is busy.
"""

from __future__ import annotations

import re
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from typing import Any
from weakref import WeakMethod

from qtpy.compat import isalive
from qtpy.QtCore import QCoreApplication, QObject, QTimer, Signal
from qtpy.QtWidgets import QWidget

from .._sync import Lab
from .._tags import covering
from ..errors import Expired, LabError
from ..tables import Update
from ..types import Reading

# Twenty times a second: twice for each update of a usual watch, and faster than anybody reads.
TAKE_EVERY_MS = 50
# Before a watch that was refused, or found no node at its beginning, is tried again.
AGAIN_AFTER_S = 1.0
# A click that has waited behind others for longer than a failover and a takeover is not what its person wants any more.
QUEUED_MAX_S = 5.0
# Alarms, control, a command and a history at the same time.
QUESTIONS_MAX = 4

# One malformed name would have the node refuse the watch of all widgets.
_NAME = "[A-Za-z0-9][A-Za-z0-9_.-]{0,63}"

Done = Callable[[Any], object]


class Feed(QObject):
    """Watches the tags that its widgets show. `trouble` says why there are no values, or is empty; `troubleChanged` tells it."""

    troubleChanged = Signal(str)
    closing = Signal()

    def __init__(self, lab: Lab, hz: int = 10, parent: QObject | None = None) -> None:
        if (application := QCoreApplication.instance()) is None:
            raise RuntimeError("make the QApplication before the Feed")
        super().__init__(parent)
        self.lab, self.trouble = lab, "connecting"
        self._reader = _Reader(lab, hz)
        self._latest: dict[str, Update | None] = {}
        self._viewers: dict[str, list[_Viewer]] = {}
        self._due: set[_Viewer] = set()
        self._results: deque[tuple[QObject, Done, Future[Any]]] = deque()
        self._deeds, self._questions = ThreadPoolExecutor(1, "labkeeper deed"), ThreadPoolExecutor(QUESTIONS_MAX, "labkeeper question")
        self._timer = QTimer(self)
        self._timer.timeout.connect(self._take)
        self._timer.start(TAKE_EVERY_MS)
        application.aboutToQuit.connect(self.close)
        over = self._reader.over
        self.destroyed.connect(lambda: over.set())

    def subscribe(self, tag: str, show: Callable[[str], object], *, hidden: bool = False) -> None:
        """Calls a widget's method with the tag when there is news of it: while the widget lives and can be seen, or also `hidden`."""
        if not re.fullmatch(f"{_NAME}/{_NAME}/{_NAME}", tag):
            raise ValueError(f"{tag!r} is no tag: write segment/device/tag")
        viewer = _Viewer(tag, show, hidden)
        self._viewers.setdefault(tag, []).append(viewer)
        self._due.add(viewer)

    def reading(self, tag: str) -> Reading | None:
        """The newest reading of a tag that is subscribed to; if there is none, `problem` says why."""
        update = self._latest.get(tag)
        if update is None:
            return None
        return replace(update[tag], quality="bad:disconnected") if self.trouble else update[tag]

    def problem(self, tag: str) -> str:
        """Why a tag has no good value, in a word or two; empty if it has one."""
        reading = self.reading(tag)
        if reading is not None:
            return reading.quality.partition(":")[2].replace("_", " ")
        return "no such tag" if tag in self._latest else "connecting" if self.trouble in ("", "connecting") else "disconnected"

    def do(self, owner: QObject, deed: Callable[[], object], done: Done) -> None:
        """Does a deed in a worker thread, after earlier ones. `done` gets its result or exception in the GUI thread, if `owner` lives."""
        given = time.monotonic()

        def in_time() -> object:
            if time.monotonic() - given > QUEUED_MAX_S:
                raise Expired("it waited too long behind others, and was not sent", "LAB3008", "Give it again if it is still wanted.")
            return deed()

        self._submit(self._deeds, owner, in_time, done)

    def ask(self, owner: QObject, question: Callable[[], object], done: Done) -> None:
        """As `do`, for what may be late and in any order. It does not hold up deeds."""
        self._submit(self._questions, owner, question, done)

    def poll(self, widget: QWidget, every_ms: int, question: Callable[[], object], done: Done) -> None:
        """Asks again and again, one question at a time, while the widget can be seen."""
        timer = QTimer(widget)
        timer.setSingleShot(True)

        def answered(answer: object) -> None:
            timer.start(every_ms)
            done(answer)

        timer.timeout.connect(lambda: self.ask(widget, question, answered) if widget.isVisible() else timer.start(TAKE_EVERY_MS))
        timer.start(0)

    def close(self) -> None:
        """Finishes the deeds that were given, gives control back, and stops. It is called when the application quits."""
        if self._reader.over.is_set():
            return
        self._reader.over.set()
        self._timer.stop()
        self._questions.shutdown(wait=False)
        self._deeds.shutdown()
        self.closing.emit()
        self._show({}, "closed")

    def _submit(self, pool: ThreadPoolExecutor, owner: QObject, work: Callable[[], object], done: Done) -> None:
        if not self._reader.over.is_set():
            pool.submit(work).add_done_callback(lambda future: self._results.append((owner, done, future)))

    def _take(self) -> None:
        if self._reader.wanted != self._viewers.keys():
            self._reader.wanted = frozenset(self._viewers)
        self._show(*self._reader.take())
        while self._results:
            owner, done, future = self._results.popleft()
            if isalive(owner):
                done(future.exception() or future.result())

    def _show(self, news: dict[str, Update | None], trouble: str) -> None:
        is_other, self.trouble = trouble != self.trouble, trouble
        self._latest.update((tag, update) for tag, update in news.items() if tag in self._viewers)
        for tag in self._viewers if is_other else news:
            self._due.update(self._viewers.get(tag, ()))
        for viewer in list(self._due):
            show = viewer.show()
            if show is None or not isalive(show.__self__):
                self._forget(viewer)
            elif viewer.hidden or (show.__self__.isVisible() and not show.__self__.visibleRegion().isEmpty()):
                self._due.discard(viewer)
                show(viewer.tag)
        if is_other:
            self.troubleChanged.emit(trouble)

    def _forget(self, viewer: _Viewer) -> None:
        self._due.discard(viewer)
        self._viewers[viewer.tag].remove(viewer)
        if not self._viewers[viewer.tag]:
            del self._viewers[viewer.tag]
            self._latest.pop(viewer.tag, None)
            # Whoever subscribes to it again before the next tick needs a new beginning of the watch.
            self._reader.wanted -= {viewer.tag}


class _Viewer:
    def __init__(self, tag: str, show: Any, hidden: bool) -> None:
        self.tag, self.hidden = tag, hidden
        self.show: WeakMethod[Any] = WeakMethod(show)


class _Reader:
    """The thread that watches. It knows nothing of Qt."""

    def __init__(self, lab: Lab, hz: int) -> None:
        self.wanted: frozenset[str] = frozenset()
        self.over = threading.Event()
        self._lock = threading.Lock()
        self._news: dict[str, Update | None] = {}
        self._trouble = "connecting"
        threading.Thread(target=self._run, args=(lab, hz), name="labkeeper feed", daemon=True).start()

    def take(self) -> tuple[dict[str, Update | None], str]:
        """The update with the newest reading of each tag that has one, `None` for a tag that the site lacks; and the trouble."""
        with self._lock:
            news, self._news = self._news, {}
            return news, self._trouble

    def _run(self, lab: Lab, hz: int) -> None:
        while not self.over.wait(TAKE_EVERY_MS / 1e3):
            try:
                if wanted := self.wanted:
                    self._watch(lab, hz, wanted)
            except Exception as error:
                # Whatever it is: values that stand still must not look alive.
                self._trouble = error.message if isinstance(error, LabError) else repr(error)
                self.over.wait(AGAIN_AFTER_S)

    def _watch(self, lab: Lab, hz: int, wanted: frozenset[str]) -> None:
        with closing(lab.watch(covering(wanted), hz=hz, idle=True, must_exist=False)) as updates:
            for number, update in enumerate(updates):
                with self._lock:
                    self._news.update(dict.fromkeys(update.removed if number else wanted))
                    self._news.update(dict.fromkeys(update, update))
                    self._trouble = "" if update.connected else "no node answers"
                if self.over.is_set() or self.wanted is not wanted:
                    return
