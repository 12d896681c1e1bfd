"""A link that replaces the instrument while its class is inspected. It responds to every query with
a fixed text.
"""

from __future__ import annotations

import contextlib
import numbers
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .._execution._port import ConfigError
from .._links._address import LINK_HELP, check_installed, parse
from .._links._link import Link, state_of
from .._links._transports import TRANSPORTS, SocketTransport, Transport
from ..bench import OPEN_S
from ._model import Unsupported
from ._responses import GETTER_RESPONSES, Responses
from ._sleeps import replaced_sleep

if TYPE_CHECKING:
    from .._links._visa_address import VisaAddress

# These end a loop that waits for a certain response. The constructors with the most channels
# exchange a few hundred messages, and a getter or setter a few dozen.
CONSTRUCTOR_MESSAGES_MAX = 5_000
METHOD_MESSAGES_MAX = 200
# How long a class waits for a response if it has chosen no timeout.
VISA_TIMEOUT_S = 2.0
_KINDS = ((bool, bool), (numbers.Integral, int), (numbers.Real, float), (str, str))


class TooSlow(BaseException):
    """The class keeps communicating. This is not an `Exception`, so that the class's own error
    handling does not continue the loop.
    """


class StandIn(Link):
    """`address` is a VISA address, which tells the class its interface."""

    def __init__(self, address: str, responses: Responses) -> None:
        super().__init__()
        self.address = address
        self.has_responded = False
        self.has_cleared = False
        """Whether the class has asked for a device clear."""
        self.slept_s = 0.0
        """How long the class has slept since `restart_clock`."""
        self._read_timeouts_s: list[float] = []
        self.socket_options: dict[str, Any] = {}
        """The arguments of the driver's `visa_address`."""
        self.is_adapter = False
        """Whether the class gets `pymeasure()`, because it fails with an address."""
        self._responses = responses
        self._visa: VisaAddress | None = None
        self._real: Transport | None = None
        self._sent: list[str] = []
        self._queries: set[int] = set()
        self.restart_clock(CONSTRUCTOR_MESSAGES_MAX)

    @classmethod
    def connected(cls, link: str, *, is_gate: bool) -> StandIn:
        """Returns a stand-in that relays to the real instrument until `disconnect` is called."""
        address = parse(link)
        transport = SocketTransport if address.kind == "tcp" else TRANSPORTS.get(address.kind)
        if not transport:
            raise ConfigError(f"{link!r} is not {LINK_HELP}")
        check_installed(link)

        real = transport(address, round(OPEN_S * 1000))
        if isinstance(real, SocketTransport):
            real.is_gate = is_gate
        try:
            real.connect()
        except OSError as error:
            raise ConfigError(f"{error}; check the instrument's address") from None

        stand_in = cls(real._visa_name(), Responses("0", model=""))
        stand_in._real = real
        return stand_in

    def disconnect(self) -> None:
        if self._real:
            self._real.disconnect()
        self._real = None
        self._link_state.has_message_ended = False

    def as_address(self) -> VisaAddress:
        """Like `visa_address`. The class may still add to `socket_options` before it opens it."""
        from .._links._visa_address import VisaAddress

        self._visa = VisaAddress(self, self.socket_options)
        return self._visa

    @property
    def resource(self) -> Any:
        """The PyVISA resource that the class has opened, if any."""
        return self._visa.library.resource if self._visa else None

    def measuring_sleeps(self) -> contextlib.AbstractContextManager[None]:
        """Adds the class's sleeps to `slept_s`. Only a real instrument gets that time."""

        def sleep(seconds: float, real_sleep: Callable[[float], None]) -> None:
            self._count_message()
            self.slept_s += seconds
            if self._real:
                real_sleep(seconds)
                self._deadline += seconds

        return replaced_sleep(sleep)

    def restart_clock(self, messages_max: int = METHOD_MESSAGES_MAX) -> None:
        self._deadline = time.monotonic() + OPEN_S
        self._messages = 0
        self._messages_max = messages_max
        self.slept_s = 0.0
        self._read_timeouts_s = []

    @property
    def allowed_s(self) -> float:
        """How long the class would have taken since `restart_clock`, if each response had arrived
        just before the class gives up on it.
        """
        return self.slept_s + sum(self._read_timeouts_s)

    def _forget_failed_call(self) -> None:
        """The sleeps and reads of a failed call may be those of its retries. One read counts."""
        self.slept_s = 0.0
        self._read_timeouts_s = [max(self._read_timeouts_s, default=0.0)]

    def has_communicated(self) -> bool:
        return self.has_responded or bool(self._sent)

    def commands(self) -> list[str]:
        """Returns the messages so far that were not queries."""
        return list(
            dict.fromkeys(
                text for index, text in enumerate(self._sent) if index not in self._queries
            )
        )

    def take_messages(self) -> list[str]:
        """Returns the messages since the last call."""
        sent = self._sent
        self._sent = []
        self._queries = set()
        return sent

    def record(self, getter: Callable[[], Any]) -> None:
        """Calls a getter only to see its messages and sleeps."""
        with contextlib.suppress(Unsupported):
            self.kind_of(getter)

    def kind_of(self, getter: Callable[[], Any]) -> type | None:
        """Calls a getter, and returns the tag type of its result. Returns None if the getter
        accepts none of the responses.
        """
        for text in GETTER_RESPONSES:
            self._begin_call(Responses(text))
            try:
                value = getter()
            except NotImplementedError:
                raise Unsupported("the class does not implement it") from None
            except (Exception, TooSlow):
                continue

            for base, kind in _KINDS:
                if isinstance(value, base):
                    return kind
            if value is not None:
                raise Unsupported(f"its value has the type {type(value).__name__}")

        self._forget_failed_call()
        return None

    def sleep_of(self, setter: Callable[[], object]) -> float:
        """Calls a setter, and returns how long it has slept. Returns 0 if it accepts none of the
        responses.
        """
        assert not self._real
        for text in GETTER_RESPONSES:
            self._begin_call(Responses(text, model=""))
            with contextlib.suppress(Exception, TooSlow):
                setter()
                return self.slept_s

        self._forget_failed_call()
        return 0.0

    def _begin_call(self, responses: Responses) -> None:
        self._responses = responses
        self.restart_clock()
        self.close()

    def _count_message(self) -> None:
        self._messages += 1
        if self._messages > self._messages_max or time.monotonic() > self._deadline:
            raise TooSlow(
                f"it did not finish within {OPEN_S:g} s and {self._messages_max} messages"
            )

    def _visa_name(self) -> str:
        return self.address

    def _marks_message_ends(self) -> bool:
        return self._real is not None and self._real._marks_message_ends()

    def _apply_attribute(self, name: str, value: Any) -> None:
        if self._real:
            self._real._apply_attribute(name, value)

    def _clear_device(self) -> None:
        self.has_cleared = True
        self._link_state.discard_input()
        if self._real:
            self._real._clear_device()

    def _call_resource(self, method: str) -> Any:
        self._count_message()
        return self._real._call_resource(method) if self._real else 0

    def _send(self, data: bytes, *, afresh: bool) -> None:
        self._count_message()
        self._sent.append(data.decode("latin-1").strip())
        if not self._real:
            self._link_state.input_buffer.clear()
            return

        if afresh:
            state_of(self._real).discard_input()
        self._real.send(data)

    def _receive(self) -> bytes:
        self._read_timeouts_s.append(VISA_TIMEOUT_S)
        return self._respond(round(OPEN_S * 1000))

    def _receive_within(self, timeout_ms: int) -> bytes:
        self._read_timeouts_s.append(timeout_ms / 1000)
        return self._respond(timeout_ms)

    def _respond(self, timeout_ms: int) -> bytes:
        self._count_message()
        self.has_responded = True
        last = len(self._sent) - 1
        was_answered = last in self._queries
        self._queries.add(last)

        if self._real:
            real_state = state_of(self._real)
            real_state.bytes_wanted = self._link_state.bytes_wanted
            self._real._fill_buffer(min(timeout_ms, round(OPEN_S * 1000)))
            self._link_state.has_message_ended = real_state.has_message_ended
            return self._real.receive()

        if was_answered:
            raise TimeoutError("the stand-in responds once to each message")
        response = self._responses.to("".join(self._sent[-1:]))
        end = self.receive_end if self.is_adapter else self.resource.read_termination
        return (response + (end or "\n")).encode()
