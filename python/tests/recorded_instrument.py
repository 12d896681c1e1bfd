"""A model of an instrument that records everything that reaches it, on three interfaces.

A class reaches it alone through `RecordingVisa`, which follows the VISA specification. A wrapped
class reaches it through the links of `link_to`. Nothing here opens a socket or a port.
"""

import itertools

import pyvisa
from pyvisa.attributes import AttributesByID
from pyvisa.constants import ResourceAttribute as Attribute
from pyvisa.constants import SerialTermination, StatusCode
from pyvisa.highlevel import VisaLibraryBase

from labkeeper.driver import Link
from labkeeper.driver._links._address import parse
from labkeeper.driver._links._transports import SerialTransport, VisaTransport

ADDRESSES = {
    "socket": "TCPIP0::recorded::5025::SOCKET",
    "serial": "ASRLrecorded::INSTR",
    "gpib": "GPIBrecorded::7::INSTR",
}
# The device's timeout equals VISA's default, so a class without its own has the same on both paths.
TIMEOUT_MS = 2000
# No method of a driver waits longer for one response.
HOUR_MS = 3_600_000
_numbers = itertools.count()


class Endless(BaseException):
    """The class waits for a response that the model never gives."""


class Recorder:
    """`events` has the bytes with their line settings, each read's timeout, and the sleeps.

    The model responds once to each message, if it is read. With `replayed`, it repeats the
    responses of another recorder, so their terminators do not depend on the code under test.
    """

    def __init__(self, interface, responses, replayed=None):
        self.interface, self.responses, self.replayed = interface, responses, replayed
        self.events, self.events_max = [], 20_000
        self.given = {}
        self.output = bytearray()
        self.terminator = lambda: "\n"
        # The first read may precede all messages, to get an instrument's greeting.
        self._query, self._writes = "", 0

    def note(self, *event):
        self.events.append(event)
        if len(self.events) > self.events_max:
            raise Endless

    def write(self, data, settings=None):
        self._query = data.decode("latin-1").strip()
        self._writes += 1
        if self.interface == "gpib":
            self.output.clear()
        self.note("write", bytes(data), settings)

    def prepare(self, timeout_ms):
        """Produces the response, or raises `TimeoutError` if there is no input."""
        if self.output:
            return
        self.note("read", min(timeout_ms, HOUR_MS))
        if self._query is None:
            raise TimeoutError

        response = (self.responses.to(self._query) + self.terminator()).encode()
        if self.replayed:
            response = self.replayed.given.get(self._writes, response)
        self.given[self._writes], self._query = response, None
        self.output += response

    def take(self, count):
        data = bytes(self.output[:count])
        del self.output[:count]
        return data


class RecordingVisa(VisaLibraryBase):
    @classmethod
    def of(cls, recorder):
        library = cls(f"recording-{next(_numbers)}")
        library.recorder, library.attributes = recorder, {}
        return library

    def open_default_resource_manager(self):
        return 1, StatusCode.success

    def open(self, session, name, *_):
        assert name == ADDRESSES[self.recorder.interface]
        info, _ = self.parse_resource_extended(session, name)
        self.attributes = {
            Attribute.resource_name: name,
            Attribute.resource_class: info.resource_class,
            Attribute.interface_type: info.interface_type,
        }
        return 2, StatusCode.success

    def read_termination(self):
        resources = self.resource_manager.list_opened_resources()
        return resources[0].read_termination or "\n"

    def _value(self, attribute):
        return self.attributes.get(attribute, AttributesByID[attribute].default)

    def get_attribute(self, session, attribute):
        return self._value(attribute), StatusCode.success

    def set_attribute(self, session, attribute, value):
        self.attributes[attribute] = value
        return StatusCode.success

    def write(self, session, data):
        settings = None
        if self.recorder.interface == "gpib":
            settings = bool(self._value(Attribute.send_end_enabled))
        elif self.recorder.interface == "serial":
            flow = self._value(Attribute.asrl_flow_control)
            settings = (
                self._value(Attribute.asrl_baud_rate),
                self._value(Attribute.asrl_data_bits),
                pyvisa.constants.Parity(self._value(Attribute.asrl_parity)).name[0].upper(),
                self._value(Attribute.asrl_stop_bits) / 10,
                bool(flow & pyvisa.constants.ControlFlow.xon_xoff),
                bool(flow & pyvisa.constants.ControlFlow.rts_cts),
            )
        self.recorder.write(data, settings)
        return len(data), StatusCode.success

    def read(self, session, count):
        recorder = self.recorder
        # A real socket times out without a terminator. The manual promises the serial rule there.
        ends_at_character = self._value(Attribute.termchar_enabled) or (
            recorder.interface != "gpib"
            and self._value(Attribute.asrl_end_in) == SerialTermination.termination_char
        )
        data = b""
        while True:
            try:
                recorder.prepare(self._value(Attribute.timeout_value))
            except TimeoutError:
                raise pyvisa.VisaIOError(StatusCode.error_timeout) from None

            data += recorder.take(1)
            if ends_at_character and data[-1] == self._value(Attribute.termchar):
                return data, StatusCode.success_termination_character_read
            if recorder.interface == "gpib" and not recorder.output:
                return data, StatusCode.success
            if len(data) == count:
                return data, StatusCode.success_max_count_read

    def _bus_operation(self, name):
        if self.recorder.interface != "gpib":
            raise pyvisa.VisaIOError(StatusCode.error_nonsupported_operation)
        self.recorder.note(name)

    def clear(self, session):
        self.recorder.output.clear()
        if self.recorder.interface == "gpib":
            self.recorder.note("device clear")

    def flush(self, session, mask):
        if self.recorder.interface != "gpib":
            self.recorder.output.clear()

    def assert_trigger(self, session, protocol):
        self._bus_operation("trigger")

    def read_stb(self, session):
        self._bus_operation("serial poll")
        return 16, StatusCode.success

    def close(self, *_):
        return StatusCode.success

    disable_event = discard_events = close


class _Socket(Link):
    """Stands for the node's TCP link."""

    def __init__(self, recorder):
        super().__init__()
        self._recorder = recorder
        self._link_state.timeout_ms = TIMEOUT_MS

    def _send(self, data, *, afresh):
        if afresh:
            self._recorder.output.clear()
        self._recorder.write(data)

    def _receive(self):
        return self._receive_within(TIMEOUT_MS)

    def _receive_within(self, timeout_ms):
        self._recorder.prepare(timeout_ms)
        return self._recorder.take(None)


class _Port:
    """The part of pyserial that a serial link uses."""

    baudrate, bytesize, parity, stopbits, timeout = 9600, 8, "N", 1, None
    xonxoff = rtscts = False

    def __init__(self, recorder):
        self._recorder = recorder
        self.reset_input_buffer = recorder.output.clear

    @property
    def in_waiting(self):
        return len(self._recorder.output)

    def write(self, data):
        line = (self.baudrate, self.bytesize, self.parity, self.stopbits)
        self._recorder.write(data, (*line, self.xonxoff, self.rtscts))

    def read(self, count):
        self._recorder.prepare(round((self.timeout or 0) * 1000))
        return self._recorder.take(count)


def link_to(recorder):
    """Returns the link that a driver has on the recorder's interface."""
    if recorder.interface == "socket":
        return _Socket(recorder)

    class Serial(SerialTransport):
        def _load_library(self):
            pass

        def _open(self):
            return _Port(recorder)

    class Gpib(VisaTransport):
        def _load_library(self):
            self._pyvisa = pyvisa
            self._manager = pyvisa.ResourceManager(RecordingVisa.of(recorder))

    if recorder.interface == "serial":
        link = Serial(parse("/recorded"), TIMEOUT_MS)
    else:
        link = Gpib(parse(ADDRESSES["gpib"]), TIMEOUT_MS)
    link.connect()
    return link
