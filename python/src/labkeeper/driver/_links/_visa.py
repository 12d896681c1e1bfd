"""A PyVISA backend over a link. PyVISA's own resource class builds queries, ASCII values and binary
values on its `read` and `write`.
"""

from __future__ import annotations

import itertools
from typing import Any, Self

from pyvisa import ResourceManager, VisaIOError
from pyvisa.constants import VI_TMO_INFINITE, InterfaceType, ResourceAttribute, StatusCode
from pyvisa.highlevel import VisaLibraryBase
from pyvisa.resources import MessageBasedResource, TCPIPSocket
from pyvisa.typing import VISARMSession, VISASession

from ._link import SOCKET_NAME, Link, state_of
from ._state import LinkState

# PyVISA keeps one backend object for each path, so each resource gets a path of its own.
_numbers = itertools.count(1)


class LinkLibrary(VisaLibraryBase):
    """The backend of one resource. It has no locks or events. Only a VISA link and a GPIB adapter
    have a status byte, a trigger and a device clear.
    """

    link: Link
    link_state: LinkState
    _read_timed_out = False

    @classmethod
    def over(cls, link: Link) -> Self:
        library = cls(f"labkeeper-{next(_numbers)}")
        assert isinstance(library, cls)
        library.link = link
        library.link_state = state_of(link)
        return library

    def _init(self) -> None:
        self._attributes: dict[Any, Any] = {
            ResourceAttribute.resource_name: SOCKET_NAME,
            ResourceAttribute.resource_class: "SOCKET",
            ResourceAttribute.interface_type: InterfaceType.tcpip,
            ResourceAttribute.interface_number: 0,
            ResourceAttribute.timeout_value: VI_TMO_INFINITE,
        }

    def open_default_resource_manager(self) -> tuple[VISARMSession, StatusCode]:
        return VISARMSession(1), StatusCode.success

    def open(self, *_: Any, **__: Any) -> tuple[VISASession, StatusCode]:
        return VISASession(2), StatusCode.success

    def write(self, session: VISASession, data: bytes) -> tuple[int, StatusCode]:
        if self._read_timed_out:
            # A library may ignore a timeout. The late response would then be returned for the next
            # query, and shift all later ones.
            self._read_timed_out = False
            self.link_state.discard_input()
        self.link_state.discard_input_of_earlier_methods()
        try:
            self.link.send(data)
        except TimeoutError as error:
            raise VisaIOError(StatusCode.error_timeout) from error
        return len(data), self.handle_return_value(session, StatusCode.success)

    def read(self, session: VISASession, count: int) -> tuple[bytes, StatusCode]:
        """Reads up to the termination character, or else `count` bytes."""
        buffer = self.link_state.input_buffer
        end = self._end_character()
        while (at := -1 if end is None else buffer.find(end, 0, count)) < 0 and len(buffer) < count:
            if buffer and self.link_state.has_message_ended:
                self._read_timed_out = False
                return self.link.receive(), self.handle_return_value(session, StatusCode.success)
            try:
                self._fetch(count - len(buffer))
            except TimeoutError as error:
                self._read_timed_out = True
                raise VisaIOError(StatusCode.error_timeout) from error

        self._read_timed_out = False
        status = (
            StatusCode.success_max_count_read
            if at < 0
            else StatusCode.success_termination_character_read
        )
        if at < 0 and len(buffer) == count and self.link_state.has_message_ended:
            status = StatusCode.success
        return self.link.receive(count if at < 0 else at + 1), self.handle_return_value(
            session, status
        )

    def _end_character(self) -> int | None:
        if self._attributes[ResourceAttribute.termchar_enabled]:
            return int(self._attributes[ResourceAttribute.termchar])
        return None

    def _fetch(self, count: int) -> None:
        """Waits for more input, of which the caller wants at most `count` bytes."""
        self.link._fill_buffer(self.timeout_ms())

    def timeout_ms(self) -> int | None:
        """Returns how long a read waits, or None for the device's timeout."""
        timeout_ms = int(self._attributes[ResourceAttribute.timeout_value])
        return None if timeout_ms == VI_TMO_INFINITE else max(1, timeout_ms)

    def clear(self, session: VISASession) -> StatusCode:
        self.link._clear_device()
        return StatusCode.success

    def flush(self, session: VISASession, mask: Any) -> StatusCode:
        self.link_state.discard_input()
        return StatusCode.success

    def get_attribute(self, session: Any, attribute: Any) -> tuple[Any, StatusCode]:
        if attribute not in self._attributes:
            raise VisaIOError(StatusCode.error_nonsupported_attribute)
        return self._attributes[attribute], StatusCode.success

    def set_attribute(
        self, session: VISASession, attribute: Any, attribute_state: Any
    ) -> StatusCode:
        self._attributes[attribute] = attribute_state
        return StatusCode.success

    def close(self, *_: Any, **__: Any) -> StatusCode:
        """Leaves the link open. A library may close a resource during garbage collection, when
        another resource already uses the link.
        """
        return StatusCode.success

    disable_event = discard_events = close

    def read_stb(self, session: VISASession) -> tuple[int, StatusCode]:
        return self._call_resource("read_stb"), StatusCode.success

    def assert_trigger(self, session: VISASession, protocol: Any) -> StatusCode:
        self.link._prepare_send(b"*TRG")
        self._call_resource("assert_trigger")
        return StatusCode.success

    def _call_resource(self, method: str) -> Any:
        try:
            return self.link._call_resource(method)
        except NotImplementedError:
            return self._unsupported()

    def _unsupported(self, *_: Any, **__: Any) -> Any:
        raise VisaIOError(StatusCode.error_nonsupported_operation)

    lock = unlock = enable_event = wait_on_event = _unsupported


def open_resource(link: Link, options: dict[str, Any]) -> MessageBasedResource:
    library = LinkLibrary.over(link)
    defaults: dict[str, Any] = {
        "read_termination": link.receive_end,
        "write_termination": link.send_end,
        "encoding": link.encoding,
    }
    resource = ResourceManager(library).open_resource(
        SOCKET_NAME, resource_pyclass=TCPIPSocket, **(defaults | options)
    )
    assert isinstance(resource, MessageBasedResource)
    return resource
