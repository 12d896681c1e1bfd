"""Runs the models of one device in real time, and logs their true states."""

import contextlib
import threading
from collections.abc import Callable, Iterator

from equipment import Model
from record import Cause, State

# A smaller change is not logged, so that the log of a furnace ends when it has settled.
RESOLUTION = 1e-4


class Plant:
    """Any thread may use it while it holds `lock`."""

    def __init__(self, models: dict[str, Model], clock: Callable[[], float]) -> None:
        self.models = models
        self.lock = threading.RLock()
        self.states = {name: [_state(clock(), Cause.TIME, models[name])] for name in models}
        self.polls: list[float] = []
        # The tags and actions whose writes the device refuses.
        self.refused: set[str] = set()
        self._clock = clock
        self._advanced = clock()

    def advance(self) -> None:
        now = self._clock()
        for name, model in self.models.items():
            model.advance(now - self._advanced)
            last = self.states[name][-1]
            if max(abs(model.effect - last.effect), abs(model.bypass - last.bypass)) > RESOLUTION:
                self.states[name].append(_state(now, Cause.TIME, model))
        self._advanced = now

    def note_poll(self) -> None:
        self.advance()
        self.polls.append(self._advanced)

    @contextlib.contextmanager
    def change(self, name: str, cause: Cause) -> Iterator[Model]:
        with self.lock:
            self.advance()
            yield self.models[name]
            self.states[name].append(_state(self._clock(), cause, self.models[name]))


def _state(time: float, cause: Cause, model: Model) -> State:
    return State(time, cause, model.level, model.goal, model.effect, model.bypass)
