"""The links that the runtime opens for a driver: a serial port through pyserial, and a VISA
resource through PyVISA.

The link object lasts as long as the process, so it keeps its terminators. Its connection lasts from
before `open()` until after `close()`.
"""

from __future__ import annotations

import contextlib
import importlib
import os
import socket
import sys
from collections.abc import Iterator
from typing import Any

from .._execution._port import ConfigError
from .._twin import host_port
from . import _serial_lock
from ._address import Address
from ._errors import is_visa_timeout
from ._library_sockets import descriptors, handshake_timeout, limit_retransmission
from ._line_settings import OPTIONS, apply_to_port
from ._link import SERIAL_NAME, Link, require_method_thread

# The most bytes of one read. A VISA library allocates that much for each call.
CHUNK_BYTES = 1 << 16
# How long a VISA socket is given to deliver bytes that have already arrived.
AVAILABLE_MS = 2
# The most chunks that are discarded before a query, 1 MiB in total. An instrument that has sent
# more is assumed to send continuously.
STALE_CHUNKS_MAX = 16
# The claim of `labkeeper device probe`. Its own segment name leaves the stored epoch of the
# device's owners unchanged.
GATE_CLAIM = b"LABKEEPER-GATE/1 segment=device-probe epoch=1 node=probe\n"
# A gate needs up to a second to read a claim, and another to reach its device.
GATE_S = 3.0


def open_socket(address: str, timeout: float, *, gate: bool = False) -> socket.socket:
    """Connects to an instrument, or through its gate, for a tool that runs without a node."""
    stream = socket.create_connection(host_port(address), timeout)
    try:
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if gate:
            stream.settimeout(GATE_S)
            stream.sendall(GATE_CLAIM)
            with stream.makefile("rb", buffering=0) as reader:
                response = reader.readline(512)

            if response != b"OK\n":
                raise ConnectionError(
                    f"the gate at {address} has refused the connection: "
                    f"{response.decode('latin-1').strip()!r}"
                )
            stream.settimeout(timeout)
    except OSError:
        stream.close()
        raise
    return stream


class Transport(Link):
    """With `is_exclusive`, a serial port is refused while a node's driver has it. `retransmit_ms`
    limits the life of unsent TCP data.
    """

    def __init__(
        self,
        address: Address,
        timeout_ms: int,
        *,
        is_exclusive: bool = True,
        retransmit_ms: int = 0,
    ) -> None:
        super().__init__()
        self._address = address
        self._is_exclusive = is_exclusive
        self._retransmit_ms = retransmit_ms
        self._connection: Any = None
        self._cleanup = contextlib.ExitStack()

        self._link_state.timeout_ms = timeout_ms
        self._link_state.use_gpib(address.options.get("gpib"))
        self._load_library()

    @property
    def _timeout_ms(self) -> int:
        return self._link_state.timeout_ms

    def connect(self) -> None:
        self.disconnect()
        before = descriptors()
        try:
            with self._as_os_error("cannot be opened: "):
                self._connection = self._open()
        except BaseException:
            self.disconnect()
            raise
        for descriptor in descriptors() - before if self._retransmit_ms else ():
            limit_retransmission(descriptor, self._retransmit_ms)

    def disconnect(self) -> None:
        self._connection = None
        with contextlib.suppress(Exception):  # A library may fail to close a broken connection.
            self._cleanup.close()

    def _send(self, data: bytes, *, afresh: bool) -> None:
        with self._connected():
            self._write(data, afresh=afresh)

    def _receive(self) -> bytes:
        return self._receive_within(self._timeout_ms)

    def _receive_within(self, timeout_ms: int) -> bytes:
        # With a library's longer timeout, a silent instrument would count as a hung driver.
        if self._link_state.is_getter_or_setter:
            timeout_ms = min(timeout_ms, self._timeout_ms)

        with self._connected():
            if data := self._read(timeout_ms):
                return data
            raise TimeoutError

    @contextlib.contextmanager
    def _connected(self) -> Iterator[None]:
        require_method_thread()
        try:
            if self._connection is None:
                raise ConnectionError("the link is closed")
            with self._as_os_error():
                yield
        except OSError as error:
            self._link_state.failure = error
            raise

    @contextlib.contextmanager
    def _as_os_error(self, context: str = "") -> Iterator[None]:
        """The libraries also report failures with `ValueError`, `termios.error` and plain
        `Exception`.
        """
        try:
            yield
        except ConfigError:
            raise
        except Exception as error:
            if isinstance(error, TimeoutError) or is_visa_timeout(error):
                raise TimeoutError(
                    f"{self._address.target}: {context}the instrument did not respond in time"
                ) from error
            raise OSError(
                f"{self._address.target}: {context}{' '.join(str(error).split())}"
            ) from error

    def _import(self, module: str, package: str) -> Any:
        try:
            return importlib.import_module(module)
        except ImportError:
            raise ConfigError(
                f"{self._address} needs {package}; add it to the driver's dependencies, and "
                "install them"
            ) from None

    def _line_settings(self) -> tuple[int, int, str, int, str]:
        """Returns the baud rate, the data bits, the parity, the stop bits and the flow control."""
        options = self._address.options
        data_bits, parity, stop_bits = list(options.get("format", "8N1"))
        return (
            int(options.get("baud", 9600)),
            int(data_bits),
            parity,
            int(stop_bits),
            options.get("flow", "none"),
        )

    def _may_change_line(self, attribute: str) -> bool:
        """Returns whether this is a setting of a serial line that the link's options leave open."""
        return attribute in OPTIONS and OPTIONS[attribute] not in self._address.options

    def _lock_port(self, path: str) -> None:
        """Locks the port before a library changes its settings. The devices of one node take turns,
        so they share the lock.
        """
        if sys.platform == "win32" or not path.startswith("/"):
            return
        import fcntl
        import termios

        try:
            descriptor = os.open(path, os.O_RDWR | os.O_NOCTTY | os.O_NONBLOCK)
            self._cleanup.callback(os.close, descriptor)
            fcntl.flock(
                descriptor, fcntl.LOCK_NB | (fcntl.LOCK_EX if self._is_exclusive else fcntl.LOCK_SH)
            )
            _serial_lock.lock(descriptor, self._address.target)
            attributes = termios.tcgetattr(descriptor)
        except FileNotFoundError:
            raise OSError(
                "there is no such port; check the cable, and see /dev/serial/by-id. Under systemd, "
                "a driver sees ports only if node.toml has `launcher`"
            ) from None
        except PermissionError:
            raise OSError(
                "permission denied; add the driver's user to the port's group, which is usually "
                "dialout"
            ) from None
        except BlockingIOError:
            raise OSError(_serial_lock.IN_USE) from None
        except termios.error:
            raise OSError("it is not a serial port") from None

        # Closing the port would otherwise drop DTR, which restarts some instruments.
        attributes[2] &= ~termios.HUPCL
        termios.tcsetattr(descriptor, termios.TCSANOW, attributes)

    def _load_library(self) -> None:
        """This can take seconds, so it is part of the process's start, and does not count against
        the timeout of `open()`.
        """

    def _open(self) -> Any:
        raise NotImplementedError

    def _write(self, data: bytes, *, afresh: bool) -> None:
        raise NotImplementedError

    def _read(self, timeout_ms: int) -> bytes:
        """Returns the next bytes, or none after the timeout."""
        raise NotImplementedError


class SocketTransport(Transport):
    """A TCP connection for `driver wrap`. A driver's TCP connection belongs to its node."""

    is_gate = False

    def _open(self) -> Any:
        return self._cleanup.enter_context(
            open_socket(self._address.target, self._timeout_ms / 1000, gate=self.is_gate)
        )

    def _write(self, data: bytes, *, afresh: bool) -> None:
        self._connection.sendall(data)

    def _read(self, timeout_ms: int) -> bytes:
        self._connection.settimeout(timeout_ms / 1000)
        if data := bytes(self._connection.recv(CHUNK_BYTES)):
            return data
        raise ConnectionError("the instrument has closed the connection")


class SerialTransport(Transport):
    def _load_library(self) -> None:
        self._serial = self._import("serial", "pyserial")

    def _open(self) -> Any:
        self._lock_port(self._address.target)
        *line, flow = self._line_settings()
        timeout = self._timeout_ms / 1000
        # pyserial has no write timeout for RFC 2217.
        write_timeout = None if self._address.target.startswith("rfc2217:") else timeout
        flows = {"rtscts": flow == "rtscts", "xonxoff": flow == "xonxoff"}
        # pyserial always waits 5 s for a serial server, which would delay the takeover after a
        # pulled cable.
        with handshake_timeout(timeout):
            port = self._serial.serial_for_url(
                self._address.target, *line, timeout=timeout, write_timeout=write_timeout, **flows
            )

        self._cleanup.callback(port.close)
        return port

    def _visa_name(self) -> str:
        return super()._visa_name() if self._link_state.gpib else SERIAL_NAME

    def _apply_attribute(self, name: str, value: Any) -> None:
        if self._may_change_line(name):
            with self._connected():
                apply_to_port(self._connection, name, value)

    def _write(self, data: bytes, *, afresh: bool) -> None:
        # For RFC 2217, a reset of the input takes a round trip.
        if afresh and self._connection.in_waiting:
            # This raises at the end of a connection, where a reset would never return.
            self._connection.read(1)
            self._connection.reset_input_buffer()

        try:
            self._connection.write(data)
        except OSError:
            # Flow control may be holding the bytes back. They must not reach the instrument after
            # their command has failed.
            self._connection.reset_output_buffer()
            raise

    def _read(self, timeout_ms: int) -> bytes:
        if self._connection.timeout != timeout_ms / 1000:
            self._connection.timeout = timeout_ms / 1000
        return bytes(self._connection.read(max(1, self._connection.in_waiting)))


class VisaTransport(Transport):
    """A socket and a serial port carry a stream. GPIB, USB, VXI-11 and HiSLIP carry messages, which
    wait in the instrument.
    """

    def _load_library(self) -> None:
        self._pyvisa = self._import("pyvisa", "pyvisa and pyvisa-py")
        try:
            self._manager = self._pyvisa.ResourceManager(self._address.options.get("backend", ""))
        except (ValueError, OSError) as error:
            raise ConfigError(
                f"{self._address} needs a VISA library; add pyvisa-py to the driver's dependencies "
                f"({error})"
            ) from None

    def _open(self) -> Any:
        pyvisa = self._pyvisa
        target = self._address.target
        constants = self._pyvisa.constants
        if target.upper().startswith("ASRL"):
            self._lock_port(target[4:].partition("::")[0])
        resource = self._manager.open_resource(target, open_timeout=self._timeout_ms)
        self._cleanup.callback(resource.close)
        if not isinstance(resource, pyvisa.resources.MessageBasedResource):
            raise ConfigError(
                f"{target} is not a VISA address of an instrument; write it like GPIB0::24::INSTR"
            )

        self._is_serial = isinstance(resource, pyvisa.resources.SerialInstrument)
        self._link_state.holds_responses = (
            not self._is_serial and resource.resource_class != "SOCKET"
        )
        if self._is_serial:
            resource.baud_rate, resource.data_bits, parity, stop_bits, flow = self._line_settings()
            resource.parity = constants.Parity[{"N": "none", "E": "even", "O": "odd"}[parity]]
            resource.stop_bits = (
                constants.StopBits.one if stop_bits == 1 else constants.StopBits.two
            )
            resource.flow_control = constants.ControlFlow[
                {"none": "none", "rtscts": "rts_cts", "xonxoff": "xon_xoff"}[flow]
            ]
            resource.end_input = constants.SerialTermination.none
        elif self._address.options.keys() & {"baud", "format", "flow"}:
            raise ConfigError(
                f"{target} is not a serial port; remove baud, format and flow from the link"
            )
        elif not self._link_state.holds_responses:
            resource.set_visa_attribute(
                constants.ResourceAttribute.suppress_end_enabled, constants.VI_FALSE
            )

        self._more_to_read = constants.StatusCode.success_max_count_read
        return resource

    def _call_resource(self, method: str) -> Any:
        with self._connected():
            return getattr(self._connection, method)()

    def _visa_name(self) -> str:
        with self._connected():
            return str(self._connection.resource_name)

    def _apply_attribute(self, name: str, value: Any) -> None:
        # The other attributes of a stream would change how its bytes are split.
        if self._link_state.holds_responses or self._may_change_line(name):
            with self._connected():
                attribute = self._pyvisa.constants.ResourceAttribute[name]
                self._connection.set_visa_attribute(attribute, value)

    def _write(self, data: bytes, *, afresh: bool) -> None:
        for _ in range(STALE_CHUNKS_MAX if afresh and not self._link_state.holds_responses else 0):
            if not self._read_available():
                break
        self._connection.timeout = self._timeout_ms
        self._connection.write_raw(data)

    def _read(self, timeout_ms: int) -> bytes:
        if self._link_state.holds_responses:
            return self._read_up_to(self._link_state.bytes_wanted or CHUNK_BYTES, timeout_ms)
        return self._read_up_to(1, timeout_ms) + self._read_available()

    def _read_available(self) -> bytes:
        if self._is_serial:
            return (
                self._read_up_to(count, self._timeout_ms)
                if (count := self._connection.bytes_in_buffer)
                else b""
            )

        try:
            return self._read_up_to(CHUNK_BYTES, AVAILABLE_MS)
        except Exception as error:
            if not is_visa_timeout(error):
                raise
            return b""

    def _read_up_to(self, count: int, timeout_ms: int) -> bytes:
        resource = self._connection
        resource.timeout = timeout_ms
        with resource.ignore_warning(self._more_to_read):
            data, status = resource.visalib.read(resource.session, count)
        self._link_state.has_message_ended = (
            self._link_state.holds_responses and status != self._more_to_read
        )
        return bytes(data)


TRANSPORTS: dict[str, type[Transport]] = {"serial": SerialTransport, "visa": VisaTransport}
