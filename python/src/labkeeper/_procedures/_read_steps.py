"""The steps of a procedure that only read: the time, and the reads through `self.lab`.

They are stored with the next step that acts, because a crash before that may repeat them.
"""

from __future__ import annotations

import json
import threading
from collections.abc import Callable
from functools import cached_property, partial
from typing import Any

from .._programs._journal import RESULT_BYTES_MAX
from . import _client_results
from ._data_steps import DataSteps
from ._replay_table import VALUE_BYTES_MAX
from ._step_log import FIRST_FORMAT, Entry

# A polling loop stores its reads this often, as its short sleeps would.
_SAVE_EVERY_S = 1.0
# The digits of the elapsed time. A step takes longer than a microsecond.
_ELAPSED_DECIMALS = 6


class ReadSteps(DataSteps):
    _elapsed_s = 0.0

    @cached_property
    def _previous_results(self) -> dict[tuple[bool, str], Any]:
        """The encoded result of the last such call, by the sequence and the step's name."""
        return {}

    def elapsed(self) -> float:
        def read() -> float:
            # A correction of the site time between two processes moves the start.
            elapsed_s = self._lab.monotonic() - self.journal.started_at
            return max(round(elapsed_s, _ELAPSED_DECIMALS), self._elapsed_s)

        with self._entering("self.elapsed()"):
            self._elapsed_s = float(self._read_once("elapsed time", read))
            return self._elapsed_s

    def read_or_replay(self, method: str, read: partial[Any]) -> Any:
        is_own_call = self._is_between_steps and threading.current_thread() is self._thread
        if not is_own_call or self._log.format == FIRST_FORMAT:
            return read()

        # Its function may take steps, which a replay of the result would skip.
        if read.keywords.get("progress"):
            self.warn_of_live_read(f"self.lab.{method}(progress=...)")
            return read()

        subject = read.args[0] if read.args and isinstance(read.args[0], str) else ""
        with self._entering(f"self.lab.{method}()"):
            return self._read_once(f"{method} {subject}".strip(), read)

    def warn_of_live_read(self, call: str) -> None:
        self.record.warn_once(
            f"a replay would repeat {call}, and may get another result; put it into self.call()"
        )

    def _read_once(self, name: str, read: Callable[[], Any]) -> Any:
        follows_measurement = self._measured_step == self._step_number()
        entry = self._reach("read", name, name)

        if entry.state == "running":
            with self._executing(entry):
                self._check_stop()
                result = read()
            self._add_read(entry, self._to_data(name, result))
        else:
            data = self._replay(entry)
            result = read() if data is None else self._from_data(name, data)

        # The next row still belongs to that measurement.
        if follows_measurement:
            self._measured_step = self._step_number()
        return result

    def _add_read(self, entry: Entry, data: Any) -> None:
        entry.state = "done"
        entry.data = data
        if self._unrecorded:
            self._unrecorded.append((entry, None))
            return

        self._log.put(entry)
        if self._lab.monotonic() - self.journal.written_at >= _SAVE_EVERY_S:
            self._log.save()

    def _to_data(self, name: str, result: Any) -> Any:
        """Returns None if the result cannot be stored."""
        key = self._log.is_in_cleanup, name
        try:
            encoded = _client_results.encode(result)
        except TypeError:
            return self._without_result(name)

        changed = _client_results.changed_fields(self._previous_results.get(key), encoded)
        data = {"all": encoded} if changed is None else {"new": changed}
        text = json.dumps(data).encode()

        if len(text) > RESULT_BYTES_MAX:
            if not self.has_replay_table or len(text) > VALUE_BYTES_MAX:
                return self._without_result(name)
            data = {"stored": self._store_large(text)}

        self._previous_results[key] = encoded
        return data

    def _without_result(self, name: str) -> None:
        self.warn_of_live_read(f"self.lab.{name.partition(' ')[0]}()")

    def _from_data(self, name: str, data: dict[str, Any]) -> Any:
        key = self._log.is_in_cleanup, name
        if "stored" in data:
            data = json.loads(self._table.load(data["stored"]))

        if "new" in data:
            encoded = _client_results.with_fields(self._previous_results[key], data["new"])
        else:
            encoded = data["all"]

        self._previous_results[key] = encoded
        return _client_results.decode(encoded, self._lab.session.via)
