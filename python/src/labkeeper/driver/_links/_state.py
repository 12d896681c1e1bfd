"""The unread input of a link, and what has happened on it. The link shares this with the runtime
and with the adapters of instrument libraries.
"""

from dataclasses import dataclass, field

from ._prologix import Prologix


@dataclass
class LinkState:
    input_buffer: bytearray = field(default_factory=bytearray)
    is_input_stale: bool = False
    """Whether the input that arrives before the next send is discarded."""
    has_message_ended: bool = False
    """Whether the instrument has marked the last received byte as the end of its response."""
    bytes_wanted: int | None = None
    """The most bytes that the next receive fetches from an instrument that holds its responses."""

    sends: int = 0
    """The attempts to send. They show whether a failed setter can have changed the instrument."""
    receipts: int = 0
    """The reads that have returned bytes."""
    timeouts: int = 0
    """The reads that have timed out."""
    failure: Exception | None = None
    """The last error of the connection, which a library may have caught."""

    timeout_ms: int = 0
    """The device's timeout, if the link knows it."""
    is_getter_or_setter: bool = False
    """Whether the running method ends within the device's timeout."""
    is_first_send: bool = False
    """Whether that getter or setter has sent nothing yet."""

    gpib: Prologix | None = None
    """The adapter between the connection and the instrument."""
    holds_responses: bool = False
    """Whether a response waits in the instrument until it is fetched."""
    may_hold_late_response: bool = False

    def use_gpib(self, address: str | None) -> None:
        if address is not None:
            self.gpib = Prologix(int(address), self.timeout_ms)
            self.holds_responses = True

    def begin_request(self, *, is_getter_or_setter: bool, is_open: bool) -> None:
        self.is_getter_or_setter = is_getter_or_setter
        self.is_first_send = is_getter_or_setter
        if self.gpib:
            self.gpib.is_selected = False
            self.gpib.is_configured &= not is_open

    def begin_send(self) -> bool:
        """Returns whether the connection must first discard its input."""
        was_input_stale = self.is_input_stale
        self.is_input_stale = False
        self.is_first_send = False
        return was_input_stale

    def discard_input(self) -> None:
        """Discards the input that has arrived, and all input that arrives before the next send."""
        self.input_buffer.clear()
        self.is_input_stale = True

    def discard_late_responses(self) -> None:
        """Like `discard_input`, but also for the responses that still wait in the instrument."""
        self.discard_input()
        self.may_hold_late_response = self.holds_responses

    def discard_input_of_earlier_methods(self) -> None:
        """Prepares a send by a library. An extra line that stayed unread would give every later
        query the previous query's response.

        Input is kept within a method, because a library may send several queries before it reads
        their responses.
        """
        if self.is_first_send:
            self.discard_input()
