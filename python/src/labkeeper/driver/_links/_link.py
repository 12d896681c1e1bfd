"""Line and byte I/O with an instrument, independent of the transport."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from functools import cached_property
from typing import TYPE_CHECKING, Any, ClassVar

from . import _serial_lock
from ._line_settings import apply_to_port
from ._state import LinkState

if TYPE_CHECKING:
    from pyvisa.resources import MessageBasedResource

# A longer response without a terminator is an error. A trace of 50,000 numbers as text still fits.
LINE_BYTES_MAX = 1 << 20
# The size limit of an array tag.
ARRAY_BYTES_MAX = 32 << 20
# The longest text before a binary block. Oscilloscopes repeat the command there.
BLOCK_HEADER_BYTES_MAX = 64
# How long an instrument on GPIB or USB gets to hand over a response that it already has.
HELD_RESPONSE_MS = 100
# The most responses that are fetched to be discarded. Each timeout leaves one, and an old meter
# responds to every read.
HELD_RESPONSES_MAX = 4
# The VISA addresses of links that have none. They name no real host, port or card.
SOCKET_NAME = "TCPIP0::labkeeper::0::SOCKET"
SERIAL_NAME = "ASRLlabkeeper::INSTR"
GPIB_NAME = "GPIBlabkeeper::{address}::INSTR"


class DeviceError(Exception):
    """The instrument responded with an error. A setter or an action that raises it guarantees that
    nothing was done.
    """


class WriteRefused(DeviceError):
    """The driver's own code has called a setter or an action, and the lease, a deadline, a hold or
    an interlock forbids that write.
    """


class MethodThread(threading.Thread):
    """A thread that runs a method of the driver while the main thread waits for it."""

    def before_send(self, data: bytes) -> None:
        """Called before the write guard."""


def is_method_thread() -> bool:
    thread = threading.current_thread()
    return thread is threading.main_thread() or isinstance(thread, MethodThread)


def require_method_thread() -> None:
    if not is_method_thread():
        raise RuntimeError(
            "the node's link can be used only in the driver's methods, not in other threads"
        )


class Link:
    """A connection to an instrument. A read that times out raises `TimeoutError`, and a broken
    connection raises `OSError`.
    """

    send_end = "\n"
    receive_end = "\n"
    encoding = "latin-1"
    # The write guard, which may raise `WriteRefused`.
    _before_send: ClassVar[Callable[..., None]] = staticmethod(lambda _: None)

    def __init__(self) -> None:
        self._link_state = LinkState()

    @cached_property
    def _link_state(self) -> LinkState:
        """Creates the state of a subclass that does not call `__init__`."""
        return LinkState()

    def ask(self, line: str, *, timeout: float | None = None) -> str:
        """Discards unread input, sends a line, and returns the response line.

        Args:
            line: The query, without its terminator.
            timeout: The seconds to wait in place of the device's timeout. Only `open` and an action
                can have more time than that.

        Examples:
            >>> link.ask("PV?")
            '21.0'
        """
        self._link_state.discard_input()
        return self._query(line, None if timeout is None else max(1, round(timeout * 1000)))

    def _query(self, line: str, timeout_ms: int | None) -> str:
        self.tell(line)
        return self._line(timeout_ms)

    def ask_block(self, line: str, *, terminated: bool = True) -> bytes:
        """Like `ask`, for a response that is an IEEE 488.2 definite-length block. Returns its data,
        for `numpy.frombuffer(data, ">i2")`.

        Args:
            line: The query, without its terminator.
            terminated: Whether the instrument sends a terminator after the block.

        Examples:
            >>> list(link.ask_block("TRACE?"))
            [21, 22, 24]
        """
        self._link_state.discard_input()
        self.tell(line)
        end = self.receive_end.encode(self.encoding)
        header = b""
        while not header.endswith(b"#"):
            if len(header) >= BLOCK_HEADER_BYTES_MAX or (end and header.endswith(end)):
                raise OSError(
                    f"the response to {line!r} is {header!r}, which is not a binary block; select "
                    "a binary format"
                )
            header += self.receive(1)

        digit_count = self.receive(1)
        length = self.receive(int(digit_count)) if digit_count.isdigit() else b""
        if not length.isdigit() or int(length) > ARRAY_BYTES_MAX:
            problem = f"the response to {line!r} starts with {header + digit_count + length!r}"
            raise OSError(
                f"{problem}, which is not a definite-length block of at most "
                f"{ARRAY_BYTES_MAX >> 20} MiB"
            )

        try:
            data = self.receive(int(length))
        except TimeoutError:
            arrived = len(self._link_state.input_buffer)
            raise TimeoutError(
                f"only {arrived} of {int(length)} bytes arrived; increase the device's timeout"
            ) from None

        try:
            rest = self.line() if terminated else ""
        except TimeoutError:
            raise TimeoutError(
                f"no {end!r} followed the block for {line!r}; if the instrument sends none, pass "
                "terminated=False"
            ) from None
        if rest:
            raise OSError(f"the block for {line!r} is followed by {rest[:60]!r} instead of {end!r}")
        return data

    def tell(self, line: str) -> None:
        """Sends a line.

        Args:
            line: The command, without its terminator. A line that contains one raises
                `DeviceError`.

        Examples:
            >>> link.tell("SL 180")
        """
        self.send(self._encoded(line))

    def line(self) -> str:
        """Returns the next line, without its terminator and surrounding whitespace.

        Examples:
            >>> link.tell("PV?")
            >>> link.line()
            '21.0'
        """
        return self._line(None)

    def _line(self, timeout_ms: int | None) -> str:
        end = self.receive_end.encode(self.encoding)
        buffer = self._link_state.input_buffer

        while (at := buffer.find(end)) < 0:
            if self._link_state.has_message_ended and buffer:
                return self.receive().decode(self.encoding, "replace").strip()
            if len(buffer) > LINE_BYTES_MAX:
                buffer.clear()
                raise OSError(
                    f"the instrument has sent {LINE_BYTES_MAX} bytes without {end!r}; check "
                    "link.receive_end"
                )
            self._fill_buffer(timeout_ms)
        return self.receive(at + len(end))[:at].decode(self.encoding, "replace").strip()

    def send(self, data: bytes) -> None:
        r"""Sends bytes in one write.

        Args:
            data: The bytes. No terminator is added.

        Examples:
            >>> link.send(b"SL 180\n")
        """
        self._prepare_send(data)

        afresh = self._link_state.begin_send()
        gpib = self._link_state.gpib
        self._send(gpib.write(data) if gpib else bytes(data), afresh=afresh)

    def _prepare_send(self, data: bytes) -> None:
        """Raises if the driver may not change the instrument now."""
        if isinstance(thread := threading.current_thread(), MethodThread):
            thread.before_send(data)
        if self._link_state.may_hold_late_response:
            self._fetch_late_responses()
        Link._before_send(data)
        self._link_state.sends += 1

    def receive(self, count: int | None = None) -> bytes:
        r"""Returns received bytes.

        Args:
            count: The exact number of bytes. Without it, the call returns the bytes that arrive
                next.

        Examples:
            >>> link.tell("PV?")
            >>> link.receive(5)
            b'21.0\n'
        """
        self._wait_for_bytes(count, None)

        buffer = self._link_state.input_buffer
        data = bytes(buffer[:count])
        del buffer[:count]
        return data

    def _wait_for_bytes(self, count: int | None, timeout_ms: int | None) -> None:
        while len(self._link_state.input_buffer) < (1 if count is None else count):
            self._fill_buffer(timeout_ms)

    def pymeasure(self) -> Any:
        """Returns an adapter for PyMeasure instruments.

        Examples:
            >>> from pymeasure.instruments.keithley import Keithley2000
            >>> meter = Keithley2000(link.pymeasure())
        """
        from ._pymeasure import LinkAdapter

        return LinkAdapter(self)

    def visa(self, **options: Any) -> MessageBasedResource:
        r"""Returns a PyVISA resource over this link.

        Args:
            **options: Its attributes, such as `read_termination`, as in `open_resource`.

        Examples:
            >>> link.visa(read_termination="\n").query_ascii_values("PV?")
            [21.0]
        """
        from ._visa import open_resource

        return open_resource(self, options)

    def visa_address(self, **socket_options: Any) -> contextlib.AbstractContextManager[str]:
        r"""Gives a VISA address for a `with` block. Inside the block, PyVISA opens this link at
        that address, so an instrument class applies its own terminators, timeout and baud rate.

        The resource stays usable after the block.

        Args:
            **socket_options: Attributes of the resource that apply only on a raw TCP link, and only
                if the class does not set them. An instrument behind a serial server may need its
                serial terminators here.

        Examples:
            >>> from pymeasure.instruments.keithley import Keithley2000
            >>> with link.visa_address() as address:
            ...     meter = Keithley2000(address)
        """
        from ._visa_address import VisaAddress

        return VisaAddress(self, socket_options)

    def close(self) -> None:
        """Discards unread input, and closes the connection if the driver owns it.

        Examples:
            >>> link.close()
        """
        self._link_state.input_buffer.clear()

    def _fetch_late_responses(self) -> None:
        """A device clear would be quicker, but it resets the outputs of some older instruments."""
        state = self._link_state
        state.may_hold_late_response = False

        with contextlib.suppress(TimeoutError):
            for _ in range(HELD_RESPONSES_MAX):
                if state.gpib:
                    self._send(state.gpib.read(again=True), afresh=True)
                self._receive_within(HELD_RESPONSE_MS)
        state.failure = None

    def _count_available(self, timeout_ms: int) -> int:
        """Returns the number of unread bytes, with those that arrive within the timeout."""
        state = self._link_state

        # A line without input has not failed.
        failure = state.failure
        with contextlib.suppress(TimeoutError):
            state.input_buffer += self._receive_within(timeout_ms)
            state.receipts += 1
        state.failure = failure

        return len(state.input_buffer)

    def _call_resource(self, method: str) -> Any:
        """Performs `clear`, `assert_trigger` or `read_stb`, which a stream of bytes lacks."""
        gpib = self._link_state.gpib
        if not gpib:
            raise NotImplementedError

        self._send(gpib.operation(method), afresh=True)
        if method != "read_stb":
            return None

        # The adapter itself responds, so nothing is fetched from the instrument.
        response = b""
        while not response.endswith(b"\n"):
            response += self._receive()
        self._link_state.receipts += 1
        if not response.strip().isdigit():
            raise OSError(f"the adapter has sent {response[:60]!r} instead of a status byte")
        return int(response)

    def _clear_device(self) -> None:
        """Discards unread input, and sends a device clear if the interface has one."""
        self._link_state.discard_input()
        if self._link_state.holds_responses:
            self._prepare_send(b"device clear")
            self._call_resource("clear")

    def _visa_name(self) -> str:
        """Returns a VISA address with the instrument's interface."""
        gpib = self._link_state.gpib
        return GPIB_NAME.format(address=gpib.address) if gpib else SOCKET_NAME

    def _marks_message_ends(self) -> bool:
        """Returns whether the end of a response is seen without a terminator."""
        return self._link_state.holds_responses and not self._link_state.gpib

    def _apply_attribute(self, name: str, value: Any) -> None:
        """Applies a VISA attribute, such as `asrl_baud_rate`, if the connection has it."""

    def _fill_buffer(self, timeout_ms: int | None = None) -> None:
        state = self._link_state
        if state.gpib and (request := state.gpib.read()):
            self._send(request, afresh=False)

        try:
            received = self._receive() if timeout_ms is None else self._receive_within(timeout_ms)
        except TimeoutError as error:
            state.timeouts += 1
            if not state.input_buffer:
                raise
            raise TimeoutError(
                f"{error}: only {bytes(state.input_buffer[:60])!r} arrived; check link.receive_end"
            ) from None

        state.input_buffer += received
        state.receipts += 1

    def _encoded(self, line: str) -> bytes:
        """Encodes a line. It may contain a user's setpoint text, so an invalid line raises
        `DeviceError` and is not treated as a bug.
        """
        if "\r" in line or "\n" in line or (self.send_end and self.send_end in line):
            raise DeviceError(
                f"{line!r} contains a line terminator, which would start another command"
            )
        try:
            return (line + self.send_end).encode(self.encoding)
        except UnicodeEncodeError:
            raise DeviceError(f"{line!r} cannot be encoded in {self.encoding}") from None

    def _send(self, data: bytes, *, afresh: bool) -> None:
        self._receive()

    def _receive_within(self, timeout_ms: int) -> bytes:
        """Receives with another timeout, if the link supports that."""
        return self._receive()

    def _receive(self) -> bytes:
        raise RuntimeError(
            "there is no link: configure an address as the link, or set self.link in open(); "
            "__init__ cannot use it"
        )


def state_of(link: Link) -> LinkState:
    """Returns the state of a link, which is no part of the API."""
    return link._link_state


class SerialLink(Link):
    """A link that the driver owns.

    Args:
        port: An open pyserial port. The link uses that port's `timeout`.

    Examples:
        >>> import serial
        >>> class Gauge(Driver):
        ...     def open(self) -> None:
        ...         self.link = SerialLink(serial.Serial("COM3", timeout=1))
    """

    def __init__(self, port: Any) -> None:
        super().__init__()
        self._port = port

        # Only a local port on a POSIX system has this attribute.
        if isinstance(descriptor := getattr(port, "fd", None), int):
            try:
                is_exclusive = bool(getattr(port, "exclusive", False))
                _serial_lock.lock_own_port(descriptor, is_exclusive=is_exclusive)
            except BlockingIOError:
                port.close()
                raise OSError(f"{port.name}: {_serial_lock.IN_USE}") from None

    def close(self) -> None:
        super().close()
        self._port.close()

    def _visa_name(self) -> str:
        return SERIAL_NAME

    def _apply_attribute(self, name: str, value: Any) -> None:
        apply_to_port(self._port, name, value)

    def _send(self, data: bytes, *, afresh: bool) -> None:
        if afresh:
            # Unlike the next line, this raises OSError if the port is unplugged.
            self._port.read(self._port.in_waiting)
            self._port.reset_input_buffer()
        self._port.write(data)

    def _receive(self) -> bytes:
        if data := bytes(self._port.read(max(1, self._port.in_waiting))):
            return data
        raise TimeoutError("the instrument did not respond in time")
