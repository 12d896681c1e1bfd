"""Where a site is, and who asks: from arguments, else the environment, else what `labkeeper login` has stored."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import ssl

Endpoints = str | Iterable[str] | None
File = str | os.PathLike[str]

PORT_DEFAULT = 7600
# Every node's certificate has this name, by whichever address it is reached; it is the site's own authority that makes it trusted.
NODE_NAME = "node.labkeeper.internal"
# A node closes a connection after 30 s without a request; a deed that met that moment would be repeated for nothing.
IDLE_MAX_S = 20.0
# Connections to one node that are kept for later: as many as a pool has threads.
IDLE_CONNECTIONS_MAX = 32
# Most that is read of a stream before it is looked at: more than the kernels on both sides hold for a slow reader (4 + 6 MB).
BACKLOG_BYTES_MAX = 16 << 20


class Settings:
    def __init__(self, endpoints: Endpoints, actor: str | None, token: str | None, ca: File | None) -> None:
        given = os.environ.get("LABKEEPER_ENDPOINTS") or f"127.0.0.1:{PORT_DEFAULT}" if endpoints is None else endpoints
        self.endpoints = [_endpoint(text) for text in (given.split(",") if isinstance(given, str) else given) if text.strip()]
        if not self.endpoints:
            raise ValueError("no node is named: write 'lab-a:7600,lab-b:7600'")
        self.actor = actor or _whoami()
        self._takes_stored_token = token is None
        self.token = _one_word(_token() if token is None else token)
        ca = ca or os.environ.get("LABKEEPER_CA_FILE")
        self.tls = _trusting(_read(ca), ca) if ca else None
        self._adopt(_stored(self.endpoints, or_only=any(map(self.forbids, self.endpoints))))
        for endpoint in self.endpoints:
            if why := self.forbids(endpoint):
                raise ValueError(why)

    def find_token(self) -> bool:
        """For a node that wants one, at an address where nobody has logged in. Whether it is of the stored site, its certificate shows."""
        if self.tls is None:
            self._adopt(_stored(self.endpoints, or_only=True))
        return bool(self.token)

    def _adopt(self, stored: dict[str, Any]) -> None:
        if not stored:
            return
        # In this order: another thread that sees the token sees TLS.
        self.tls = self.tls or _trusting(stored.get("ca", ""), "credentials.toml")
        if self._takes_stored_token:
            self.token = self.token or _one_word(stored.get("token", ""))

    def forbids(self, endpoint: str) -> str:
        """Why a node must not be called; empty if it may."""
        if self.token and self.tls is None and not re.fullmatch(r"localhost|::1|127(\.\d+){3}", address(endpoint)[0]):
            return (
                f"the token would go to {endpoint} in clear: run `labkeeper login`, or name the site's ca.crt by ca= or LABKEEPER_CA_FILE"
            )
        return ""


def address(endpoint: str) -> tuple[str, int]:
    host, _, port = endpoint.rpartition(":")
    return host.strip("[]"), int(port)


def _endpoint(text: str) -> str:
    found = re.fullmatch(r"(?:http://)?([\w-]{1,63}(?:\.[\w-]{1,63})*\.?|\[[\w:.%]+\])(?::(\d{1,5}))?/?", text.strip(), re.ASCII)
    if not found or not 0 < int(found[2] or PORT_DEFAULT) < 2**16:
        raise ValueError(f"{text!r} is no address of a node: write HOST:PORT, such as 'lab-a:7600'")
    return f"{found[1]}:{found[2] or PORT_DEFAULT}"


def _whoami() -> str:
    user = next(filter(None, map(os.environ.get, ("USER", "LOGNAME", "USERNAME"))), None)
    return f"{user or f'uid{os.getuid()}'}@{socket.gethostname()}"


def _token() -> str:
    file = os.environ.get("LABKEEPER_TOKEN_FILE")
    try:
        return os.environ.get("LABKEEPER_TOKEN") or (_read(file) if file else "")
    except OSError as error:
        # The name is not repeated: it may be the token itself.
        raise OSError(error.errno, f"LABKEEPER_TOKEN_FILE: {error.strerror}; a token itself goes into LABKEEPER_TOKEN") from None


def _one_word(token: str) -> str:
    if not re.fullmatch(r"[!-~]*", token.strip()):
        raise ValueError("the token has spaces or other signs that no token has: give the one word that begins with lk_")
    return token.strip()


def _stored(endpoints: list[str], *, or_only: bool) -> dict[str, Any]:
    """What the command line has stored of the site that one of these nodes belongs to; else, if so wished, of its only site."""
    config = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    path = os.environ.get("LABKEEPER_CREDENTIALS") or os.path.join(config, "labkeeper", "credentials.toml")
    if not os.path.exists(path):
        return {}
    if os.name == "posix" and os.stat(path).st_mode & 0o077:
        raise PermissionError(f"{path} is open to others: chmod 600 it, and revoke what they may have read")
    import tomllib

    try:
        sites = tomllib.loads(_read(path)).get("site", [])
        only = sites[0] if or_only and len(sites) == 1 else {}
        return next((site for site in sites if set(site.get("endpoints", ())) & set(endpoints)), only)
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise ValueError(f"{path} cannot be read ({error}): remove it, and run `labkeeper login` again") from None


def _read(path: File) -> str:
    with open(os.path.expanduser(path), encoding="utf-8-sig", errors="replace") as file:
        return file.read()


def _trusting(pem: str, source: File) -> ssl.SSLContext:
    import ssl

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_alpn_protocols(["http/1.1"])
    try:
        context.load_verify_locations(cadata=pem)
    except (ssl.SSLError, ValueError, TypeError):
        raise ValueError(f"{source} has no certificate in PEM: take keys/ca.crt from a node's data directory") from None
    return context
