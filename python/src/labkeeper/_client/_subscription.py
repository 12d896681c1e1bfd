"""The part of `lab.on` that both clients share: which readings reach the callback, and how failures
are reported. It does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Self

from ..tables import Update
from ..types import Reading


class SubscriptionState:
    """A subscription. `error` is the latest exception of its callback, or the error that has ended
    it.
    """

    def __init__(self, tags: list[str], registry: set[SubscriptionState]) -> None:
        self.tags = tuple(tags)
        self.error: BaseException | None = None
        self._registry = registry
        self._is_cancelled = False
        self._end_error: BaseException | None = None
        self._latest: dict[str, Reading] = {}
        # The type of the exception that the latest call for a tag has raised.
        self._failing: dict[str, type[Exception]] = {}
        registry.add(self)

    @property
    def is_active(self) -> bool:
        """Whether the callback can still be called."""
        return self in self._registry

    def cancel(self) -> None:
        """Ends the subscription. A call of the callback that has begun is not interrupted."""
        self._is_cancelled = True
        self._registry.discard(self)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.cancel()

    def __repr__(self) -> str:
        state = "active" if self.is_active else "ended" if self._end_error else "cancelled"
        error = f", {self.error!r}" if self.error else ""
        return f"<Subscription to {', '.join(self.tags)}: {state}{error}>"

    def _changes(self, update: Update) -> Iterator[Reading]:
        """Yields the readings whose value or quality has changed. A node also repeats unchanged
        samples.
        """
        removed = [
            replace(self._latest[tag], quality="bad:removed")
            for tag in update.removed
            if tag in self._latest
        ]
        for reading in (*update.values(), *removed):
            if self._is_cancelled:
                return

            before = self._latest.get(reading.tag)
            self._latest[reading.tag] = reading

            # Comparing the texts makes NaN equal to NaN.
            is_repeated = (
                before is not None
                and repr(before.value) == repr(reading.value)
                and before.quality == reading.quality
            )
            if not is_repeated:
                yield reading

        for reading in removed:
            del self._latest[reading.tag]
            self._failing.pop(reading.tag, None)

    def _fail(self, error: BaseException) -> Iterator[Reading]:
        """Reports the end of the subscription, and yields a last reading of each tag so that the
        callback does not rely on an old value.
        """
        if self._is_cancelled:
            return

        self._end_error = self.error = error
        _log(f"the subscription to {', '.join(self.tags)} has ended", error)

        # If the callback has called `sys.exit`, it is not called again.
        if isinstance(error, Exception):
            lost = [
                reading
                for reading in self._latest.values()
                if reading.quality != "bad:disconnected"
            ]
            yield from (
                replace(reading, quality="bad:disconnected")
                for reading in lost
                if not self._is_cancelled
            )

    @contextmanager
    def _calling_back(self, reading: Reading) -> Iterator[None]:
        """Logs an exception of the callback, unless its previous call for this tag has raised the
        same type.
        """
        try:
            yield
        except Exception as error:
            self.error = self._end_error or error
            if self._failing.get(reading.tag) is not type(error):
                _log(
                    f"the callback failed for {reading}; the subscription continues, and "
                    "repetitions of this error are not logged",
                    error,
                )
            self._failing[reading.tag] = type(error)
        else:
            self._failing.pop(reading.tag, None)

    def _check_end(self) -> bool:
        """Raises the error that has ended the subscription. Otherwise returns whether it was
        cancelled.
        """
        if self._end_error is not None:
            raise self._end_error
        return not self.is_active


def _log(message: str, error: BaseException) -> None:
    import logging  # It is slow to import, and most clients never need it.

    logging.getLogger("labkeeper").error("%s", message, exc_info=error)
