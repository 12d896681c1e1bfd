"""A TANGO power supply as a device, with `link = "own"`. The steps are in docs/guides/tango.md."""

import tango

from labkeeper.driver import DeviceError, Driver, action, tag

# It must not exceed the device's `effect`. PyTango's default of 3 s would let a write be under way
# after a takeover.
TIMEOUT_MS = 500


class TangoSupply(Driver):
    # With these errors the server is out of reach, and a write may have been executed.
    expected = (tango.ConnectionFailed, tango.CommunicationFailed)

    def __init__(self, device: str) -> None:
        self.device = device

    def open(self) -> None:
        self.proxy = tango.DeviceProxy(self.device)
        self.proxy.set_timeout_millis(TIMEOUT_MS)
        # Otherwise PyTango repeats a failed call, which could run an action twice.
        self.proxy.set_transparency_reconnection(False)

    def attribute(self, name: str) -> tango.DeviceAttribute:
        try:
            attribute = self.proxy.read_attribute(name)
        except self.expected:
            raise
        except tango.DevFailed as error:
            raise DeviceError(error.args[0].desc) from error
        if attribute.quality == tango.AttrQuality.ATTR_INVALID:
            raise DeviceError(f"{name} is invalid")
        return attribute

    def send(self, method: str, *arguments: object) -> None:
        try:
            getattr(self.proxy, method)(*arguments)
        except self.expected:
            raise
        except tango.DevFailed as error:
            # TANGO itself refuses with these reasons, before the device's code runs. After any
            # other, the device may have acted.
            is_refused = error.args[0].reason in (
                "API_WAttrOutsideLimit",
                "API_AttrNotAllowed",
                "API_CommandNotAllowed",
            )
            raise (DeviceError if is_refused else OSError)(error.args[0].desc) from error

    @tag(unit="V")
    def voltage(self) -> float:
        return float(self.attribute("voltage").value)

    @tag(unit="A", limits=(0, 8.5), tolerance=0.01)
    def current(self) -> float:
        return float(self.attribute("current").value)

    @current.write
    def write_current(self, value: float) -> None:
        self.send("write_attribute", "current", value)

    @action
    def reset(self) -> None:
        self.send("command_inout", "Reset")
