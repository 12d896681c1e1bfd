"""A driver host's side of a pairing: it exchanges a code for a key, and accepts mutual TLS with
that key.
"""

from __future__ import annotations

import contextlib
import io
import re
import socket
import ssl
import tempfile
import threading
import zlib
from typing import Any

from ..._access._first_contact import find_node
from ..._access._private_file import replace_file
from .._execution._port import ConfigError
from ._host_state import RESET_REMEDY, HostFiles

CODE_PREFIX = "lkh_"
_READ_BYTES = 1 << 16


def parse_code(text: str) -> tuple[bytes, bytes]:
    """Returns a code's secret, and the start of the fingerprint of its site's CA. The code may have
    been wrapped or put in upper case.
    """
    code = "".join(text.split()).lower()
    if not code.startswith(CODE_PREFIX):
        raise ConfigError(
            f"the code does not begin with {CODE_PREFIX}; create one with `labkeeper driver invite`"
        )

    raw = (
        bytes.fromhex(digits)
        if re.fullmatch("[0-9a-f]{72}", digits := code.removeprefix(CODE_PREFIX))
        else b""
    )
    if not raw or zlib.crc32(raw[:32]).to_bytes(4) != raw[32:]:
        raise ConfigError(
            "the code is truncated or contains a typing error; copy it again, it has not been used "
            "up"
        )
    return raw[:16], raw[16:32]


def join(files: HostFiles, code: str, endpoints: list[str]) -> str:
    """Pairs the host, and returns the address that the site has for it."""
    secret, pin = parse_code(code)
    files.prepare()
    # The code would be lost if the key could not be stored.
    tempfile.TemporaryFile(dir=files.folder).close()
    node = find_node(endpoints)
    if not node.fingerprint.startswith(pin):
        raise ConfigError(
            f"{node.endpoint} did not issue this code, so it was not sent; check the address, or "
            "create a new code after `cluster rekey`"
        )

    pairing = node.call("DriverHostService/PairHost", {"secret": secret})
    # OpenSSL skips the first line, so one atomic write stores both certificates.
    replace_file(
        files.pairing,
        f"accepts {ssl.PEM_cert_to_DER_cert(pairing.site_pem.strip()).hex()}\n{pairing.host_pem}",
    )
    return str(pairing.address)


def server_context(files: HostFiles, pairing: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_mode = ssl.CERT_REQUIRED
    context.num_tickets = 0

    try:
        context.load_verify_locations(
            cadata=bytes.fromhex(pairing.partition("\n")[0].removeprefix("accepts "))
        )
        context.load_cert_chain(files.pairing)
    except (ValueError, OSError):
        raise ConfigError(
            f"{files.pairing} is damaged; pair the host again, or {RESET_REMEDY}"
        ) from None
    return context


class TlsStream(io.RawIOBase):
    """The server's end of a TLS connection. One thread may read while another writes, which an
    `SSLSocket` does not allow.
    """

    def __init__(self, connection: socket.socket, context: ssl.SSLContext) -> None:
        self._connection = connection
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._lock = threading.Lock()
        while not self._continue_handshake():
            if not self._receive():
                raise ConnectionError("the peer has closed the connection")

    def _continue_handshake(self) -> bool:
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            return False
        finally:
            self._connection.sendall(self._outgoing.read())
        return True

    def _receive(self) -> bool:
        data = self._connection.recv(_READ_BYTES)
        with self._lock:
            self._incoming.write(data)
        return bool(data)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        while True:
            with self._lock, contextlib.suppress(ssl.SSLWantReadError):
                data = self._tls.read(min(len(buffer), _READ_BYTES))
                buffer[: len(data)] = data
                return len(data)
            if not self._receive():
                return 0

    def write(self, data: Any) -> int:
        """Sends all of the data. Only one thread at a time may call it."""
        with self._lock:
            self._tls.write(data)
            records = self._outgoing.read()
        self._connection.sendall(records)
        return len(data)
