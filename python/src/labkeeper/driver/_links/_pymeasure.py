"""Adapts a link to PyMeasure's adapter interface."""

import contextlib
from typing import Any

from pymeasure.adapters import Adapter

from ._link import Link, state_of


class LinkAdapter(Adapter):  # type: ignore[misc]
    """Implements the four methods on which PyMeasure builds all others."""

    def __init__(self, link: Link) -> None:
        super().__init__()
        self._link = link
        self._link_state = state_of(link)
        # Some instruments use the PyVISA resource of their adapter directly. PyVISA refuses a
        # terminator that repeats its last character.
        self.connection: Any = None
        with contextlib.suppress(ValueError):
            self.connection = link.visa()
        self._link_text_settings = self._text_settings()

    def flush_read_buffer(self) -> None:
        self._link_state.discard_input()

    def _text_settings(self) -> tuple[str | None, ...]:
        names = ("write_termination", "read_termination", "encoding")
        return tuple(getattr(self.connection, name, None) for name in names)

    def _has_own_text_settings(self) -> bool:
        """Returns whether the class or the driver has changed those of `connection`."""
        return self._text_settings() != self._link_text_settings

    def _timeout_ms(self) -> int | None:
        """Returns the timeout of `connection`, or None for the device's timeout."""
        return self.connection.visalib.timeout_ms() if self.connection else None

    def _write(self, command: str, **_: Any) -> None:
        if self._has_own_text_settings():
            self.connection.write(command)
            return
        self._link_state.discard_input_of_earlier_methods()
        self._link.tell(command.rstrip("\r\n"))

    def _read(self, **_: Any) -> str:
        if self._has_own_text_settings():
            return str(self.connection.read())
        return self._link._line(self._timeout_ms())

    def _write_bytes(self, content: bytes, **_: Any) -> None:
        self._link_state.discard_input_of_earlier_methods()
        self._link.send(content)

    def _read_bytes(self, count: int, break_on_termchar: bool = False, **_: Any) -> bytes:
        """Reads bytes. A count of -1 reads everything that arrives until the timeout."""
        if count >= 0 and not break_on_termchar:
            return self._receive(count)

        end = self._link.receive_end
        if self._has_own_text_settings():
            end = self.connection.read_termination or end
        end_bytes = end.encode(self._link.encoding)

        data = bytearray()
        try:
            while len(data) != count and not (break_on_termchar and data.endswith(end_bytes)):
                data += self._receive(1 if break_on_termchar else None)
        except TimeoutError:
            if break_on_termchar or not data:
                raise
        return bytes(data)

    def _receive(self, count: int | None) -> bytes:
        """Like the link's `receive`, with the timeout of `connection`."""
        self._link._wait_for_bytes(count, self._timeout_ms())
        return self._link.receive(count)
