"""Lets an instrument class open a link by its VISA address, as it opens its instrument.

PyMeasure applies a class's settings only to a resource that it opens itself, and chooses them by
the address's interface. The resource here therefore has the link's interface and VISA's defaults.
"""

from __future__ import annotations

import warnings
from typing import Any

from pyvisa import highlevel, rname
from pyvisa.attributes import AttributesByID, NotAvailable
from pyvisa.constants import InterfaceType, ResourceAttribute, SerialTermination, StatusCode
from pyvisa.resources import MessageBasedResource, SerialInstrument
from pyvisa.typing import VISASession

from ._errors import IgnoredSetting
from ._link import Link
from ._visa import LinkLibrary

# VISA's default.
DEFAULT_TIMEOUT_MS = 2000
# Replaces an infinite timeout. No method of a driver waits longer than an hour for one response.
LONGEST_TIMEOUT_MS = 3_600_000
# How long a serial line is given to deliver bytes that have already arrived.
AVAILABLE_MS = 2


class VisaAddress:
    """While its `with` block runs, each new `ResourceManager` has the link as its only resource."""

    def __init__(self, link: Link, socket_options: dict[str, Any]) -> None:
        self.library = InterfaceLibrary.over(link)
        self.library.describe(link._visa_name(), socket_options)

    def __enter__(self) -> str:
        self._original = highlevel.open_visa_library
        highlevel.open_visa_library = lambda specification="": self.library
        return self.library.address

    def __exit__(self, *_: object) -> None:
        highlevel.open_visa_library = self._original


class InterfaceLibrary(LinkLibrary):
    """A backend that passes the resource's attributes on to the link."""

    resource: MessageBasedResource | None = None
    """The resource that was opened last."""

    def describe(self, address: str, socket_options: dict[str, Any]) -> None:
        parsed = rname.parse_resource_name(address)
        self.address = str(parsed)
        self._defaults = socket_options if parsed.resource_class == "SOCKET" else {}
        self._attributes |= {
            ResourceAttribute.resource_name: self.address,
            ResourceAttribute.resource_class: parsed.resource_class,
            ResourceAttribute.interface_type: InterfaceType(parsed.interface_type_const),
            # A user who increases the device's timeout expects reads to wait for it.
            ResourceAttribute.timeout_value: max(DEFAULT_TIMEOUT_MS, self.link_state.timeout_ms),
            ResourceAttribute.termchar: ord("\n"),
            ResourceAttribute.termchar_enabled: False,
            ResourceAttribute.asrl_end_in: SerialTermination.termination_char,
        }

    def open_resource(
        self, address: str, access_mode: Any, open_timeout: int, kind: Any, **options: Any
    ) -> MessageBasedResource:
        """PyVISA calls this instead of its own code, which refuses the settings of other
        interfaces.
        """
        if self.parse_resource_extended(None, address)[0].resource_name != self.address:  # type: ignore[arg-type]
            raise ValueError(f"the class opens {address}, which is not the address of its link")

        resource: MessageBasedResource = kind(self.resource_manager, address)
        resource.open(access_mode, open_timeout)
        self.resource = resource

        for name, value in (self._defaults | options).items():
            if hasattr(kind, name):
                setattr(resource, name, value)
            # A serial server or a gate has its own line settings.
            elif not hasattr(SerialInstrument, name):
                message = f"{name}={value!r} has no effect, because PyVISA has no such setting"
                warnings.warn(message, IgnoredSetting, stacklevel=1)
        return resource

    def get_attribute(self, session: Any, attribute: Any) -> tuple[Any, StatusCode]:
        if attribute == ResourceAttribute.asrl_avalaible_number:
            return self.link._count_available(AVAILABLE_MS), StatusCode.success

        default = getattr(AttributesByID.get(attribute), "default", NotAvailable)
        if attribute not in self._attributes and default not in (NotAvailable, "N/A"):
            return default, StatusCode.success
        return super().get_attribute(session, attribute)

    def set_attribute(
        self, session: VISASession, attribute: Any, attribute_state: Any
    ) -> StatusCode:
        # The link gets the timeout with each read.
        if attribute != ResourceAttribute.timeout_value:
            self.link._apply_attribute(ResourceAttribute(attribute).name, attribute_state)
        return super().set_attribute(session, attribute, attribute_state)

    def timeout_ms(self) -> int:
        return super().timeout_ms() or LONGEST_TIMEOUT_MS

    def _end_character(self) -> int | None:
        """VISA ends a serial read at LF even if the class names no terminator. A socket and a GPIB
        adapter follow that rule here, because nothing else would end their responses.
        """
        ends_at_character = (
            self._attributes[ResourceAttribute.asrl_end_in] == SerialTermination.termination_char
        )
        if ends_at_character and not self.link._marks_message_ends():
            return int(self._attributes[ResourceAttribute.termchar])
        return super()._end_character()

    def _fetch(self, count: int) -> None:
        # An old instrument may send a fixed number of bytes without marking the last one.
        self.link_state.bytes_wanted = count
        try:
            super()._fetch(count)
        finally:
            self.link_state.bytes_wanted = None
