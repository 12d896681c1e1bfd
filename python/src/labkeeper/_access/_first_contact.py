"""Calls a node whose site is not trusted yet, for a login or a pairing. A secret is sent only after
the site's CA has been checked.
"""

from __future__ import annotations

import hashlib
import socket
import ssl
from typing import Any, NamedTuple

from .._rpc import _wire
from .._rpc._web import GrpcWebCodec, Refusal, TransportError
from ..errors import Rejected, Unreachable
from ._settings import NODE_NAME, address, tls_context

# A node responds at once, or after an election. A login may also wait for sixteen others.
TIMEOUT_S = 20.0


class Contact(NamedTuple):
    """A node, and the CA that it claims to belong to."""

    endpoint: str
    ca: str

    @property
    def fingerprint(self) -> bytes:
        return fingerprint(self.ca)

    def call(self, method: str, fields: dict[str, Any], token: str = "") -> _wire.Message:
        """Makes one call, and never repeats it. It is sent only if the CA has signed the node's
        certificate.
        """
        try:
            return _call(self.endpoint, tls_context(self.ca, self.endpoint), method, fields, token)
        except (OSError, TransportError) as error:
            raise Unreachable(
                f"{self.endpoint}: {error}",
                "LAB4009",
                "Check the network, and this computer's clock.",
            ) from None


def fingerprint(pem: str) -> bytes:
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem.strip())).digest()


def find_node(endpoints: list[str]) -> Contact:
    """Returns the first node that presents a CA. Nothing about it is verified yet."""
    unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    unverified.check_hostname = False
    unverified.verify_mode = ssl.CERT_NONE
    unverified.set_alpn_protocols(["http/1.1"])
    failures = []
    lacks_tls = False
    for endpoint in endpoints:
        try:
            ca = _call(endpoint, unverified, "AccessService/WhoAmI", {}, "").ca_pem
            fingerprint(ca)
            return Contact(endpoint, ca)
        except (ssl.SSLError, ConnectionResetError, ValueError):
            failures.append(f"{endpoint}: its site has no TLS")
            lacks_tls = True
        except (OSError, TransportError) as error:
            failures.append(f"{endpoint}: {error}")

    if lacks_tls:
        raise Rejected(
            "; ".join(failures),
            "LAB8011",
            "Check the address, or run `labkeeper cluster secure` on a node first.",
        )
    raise Unreachable(
        f"no node responds ({'; '.join(failures)})",
        "LAB4009",
        "Check the addresses and the network.",
    )


def _call(
    endpoint: str, tls: ssl.SSLContext, method: str, fields: dict[str, Any], token: str
) -> _wire.Message:
    codec = GrpcWebCodec(endpoint, token)
    with (
        socket.create_connection(address(endpoint), TIMEOUT_S) as plain,
        tls.wrap_socket(plain, server_hostname=NODE_NAME) as connection,
    ):
        connection.sendall(codec.request(method, _wire.encode(method, fields)))
        while not codec.is_complete:
            codec.receive(connection.recv(65536))

    try:
        return _wire.decode(method, b"".join(codec.take()))
    except Refusal as refusal:
        raise Rejected(refusal.message, refusal.code or "LAB5001", refusal.remedy) from None
    except _wire.DecodeError as error:
        raise TransportError(error) from None
