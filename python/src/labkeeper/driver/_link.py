"""Lines and bytes to and from an instrument, whoever carries them."""

from __future__ import annotations

from typing import Any

# An instrument that has said so much without an end is not understood; a trace of 50,000 numbers as text fits.
LINE_BYTES_MAX = 1 << 20


class DeviceError(Exception):
    """The instrument has answered, and said no. From a setter or an action it promises that nothing was done."""


class Link:
    """The way to an instrument. What waits raises `TimeoutError`; a broken link raises `OSError`."""

    send_end = "\n"
    receive_end = "\n"
    encoding = "latin-1"

    def __init__(self) -> None:
        self._arrived = bytearray()

    def ask(self, line: str) -> str:
        """Sends a line and returns the next; what the instrument has said before is dropped."""
        self._arrived.clear()
        self._send(self._encoded(line), afresh=True)
        return self.line()

    def tell(self, line: str) -> None:
        """Sends a line."""
        self.send(self._encoded(line))

    def line(self) -> str:
        """The next line, without its end and the blanks around it."""
        end = self.receive_end.encode(self.encoding)
        while (at := self._arrived.find(end)) < 0:
            if len(self._arrived) > LINE_BYTES_MAX:
                self._arrived.clear()
                raise OSError(f"the instrument has sent {LINE_BYTES_MAX} bytes without {end!r}; check link.receive_end")
            self._more()
        return self.receive(at + len(end))[:at].decode(self.encoding, "replace").strip()

    def send(self, data: bytes) -> None:
        """Sends bytes in one piece."""
        self._send(bytes(data), afresh=False)

    def receive(self, count: int | None = None) -> bytes:
        """Exactly `count` bytes; without one, those that arrive next."""
        while len(self._arrived) < (1 if count is None else count):
            self._more()
        data = bytes(self._arrived[:count])
        del self._arrived[:count]
        return data

    def pymeasure(self) -> Any:
        """This link as an adapter for PyMeasure's instruments: `Keithley2000(self.link.pymeasure())`."""
        from ._pymeasure import LinkAdapter

        return LinkAdapter(self)

    def close(self) -> None:
        """Forgets what has arrived, and closes what is the driver's own."""
        self._arrived.clear()

    def _more(self) -> None:
        try:
            self._arrived += self._receive()
        except TimeoutError as error:
            if not self._arrived:
                raise
            raise TimeoutError(f"{error}: only {bytes(self._arrived[:60])!r} came; check link.receive_end") from None

    def _encoded(self, line: str) -> bytes:
        """Texts come from whoever sets a tag, so one that is no line is refused, and is no bug."""
        if any(end in line for end in ("\r", "\n", self.send_end or "\n")):
            raise DeviceError(f"{line!r} holds a line's end, which would begin another command")
        try:
            return (line + self.send_end).encode(self.encoding)
        except UnicodeEncodeError:
            raise DeviceError(f"{line!r} cannot be said in {self.encoding}") from None

    def _send(self, data: bytes, *, afresh: bool) -> None:
        self._receive()

    def _receive(self) -> bytes:
        raise RuntimeError('there is no link: declare link = "tcp://HOST:PORT", or set self.link in open(); __init__ has none')


class SerialLink(Link):
    """A link of the driver's own over an open port of pyserial, whose `timeout` counts: `SerialLink(serial.Serial("COM3", timeout=1))`."""

    def __init__(self, port: Any) -> None:
        super().__init__()
        self._port = port

    def close(self) -> None:
        super().close()
        self._port.close()

    def _send(self, data: bytes, *, afresh: bool) -> None:
        if afresh:
            self._port.read(self._port.in_waiting)  # raises OSError for a port that is unplugged, which the next line does not
            self._port.reset_input_buffer()
        self._port.write(data)

    def _receive(self) -> bytes:
        if data := bytes(self._port.read(max(1, self._port.in_waiting))):
            return data
        raise TimeoutError("the instrument did not answer in time")
