"""The commands of a Prologix GPIB adapter, and of compatible ones such as the AR488. It does no
I/O.
"""

from __future__ import annotations

import re

# The longest time for which the adapter can wait for an instrument.
READ_MS_MAX = 3000
READ = b"++read eoi\n"
# The commands for the methods of a PyVISA resource.
OPERATIONS = {"clear": b"++clr\n", "assert_trigger": b"++trg\n", "read_stb": b"++spoll\n"}


class Prologix:
    """Addresses one instrument. The adapter's state is never assumed, because another device may
    have used it since the last method.
    """

    def __init__(self, address: int, timeout_ms: int) -> None:
        # Without the first command, the adapter would write each change of the address to its flash
        # memory.
        settings = (
            "++savecfg 0\n++mode 1\n++auto 0\n++eos 3\n++eoi 1\n++eot_enable 0\n"
            f"++read_tmo_ms {min(timeout_ms, READ_MS_MAX)}\n"
        )
        self._settings = settings.encode()
        self._selection = b"++addr %d\n" % address
        self.address = address
        self.is_configured = self.is_selected = self._is_reading = False

    def write(self, data: bytes) -> bytes:
        """Returns the bytes that make the adapter send exactly `data`."""
        self._is_reading = False
        return self._preamble() + re.sub(rb"[\r\n\x1b+]", b"\x1b\\g<0>", data) + b"\n"

    def read(self, *, again: bool = False) -> bytes:
        """Returns the bytes that fetch the response. They are empty if it has been requested
        already.
        """
        was_reading = self._is_reading and self.is_selected
        self._is_reading = True
        return b"" if was_reading and not again else self._preamble() + READ

    def operation(self, method: str) -> bytes:
        """Returns the bytes for a device clear, a trigger or a serial poll."""
        self._is_reading = False
        return self._preamble() + OPERATIONS[method]

    def _preamble(self) -> bytes:
        preamble = (b"" if self.is_configured else self._settings) + (
            b"" if self.is_selected else self._selection
        )
        self.is_configured = self.is_selected = True
        return preamble
