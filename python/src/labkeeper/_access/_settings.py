"""Endpoints and credentials. They come from the arguments, then the environment, then the file that
`labkeeper login` writes.
"""

from __future__ import annotations

import codecs
import io
import os
import re
import socket
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from ._dev_port import find_directory, find_port

if TYPE_CHECKING:
    import ssl

Endpoints = str | Iterable[str] | None
File = str | os.PathLike[str]

PORT_DEFAULT = 7600
# Every node's certificate contains this name, regardless of its address. The certificate is trusted
# because the site's own CA signed it.
NODE_NAME = "node.labkeeper.internal"
# A node closes a connection after 30 s without a request. A write that is sent at that moment would
# need a retry.
IDLE_MAX_S = 20.0
# The maximum number of idle connections per node. It equals the number of threads in a thread pool.
IDLE_CONNECTIONS_MAX = 32
# The most bytes that are read from a stream before they are processed. This exceeds what both
# kernels buffer for a slow reader (4 + 6 MB).
BACKLOG_BYTES_MAX = 16 << 20


class Settings:
    def __init__(
        self, endpoints: Endpoints, actor: str | None, token: str | None, ca: File | None
    ) -> None:
        self.endpoints = parse_endpoints(endpoints)
        is_named = endpoints is not None or os.environ.get("LABKEEPER_ENDPOINTS")
        self.dev_directory = None if is_named else find_directory()
        self.actor = actor or _whoami()
        self._may_use_stored_token = token is None
        self.token = validate_token(_token() if token is None else token)
        ca = ca or os.environ.get("LABKEEPER_CA_FILE")
        self.tls = tls_context(read_text(ca), ca) if ca else None
        self._adopt(
            _stored_credentials(
                self.endpoints, fall_back_to_sole=any(map(self.token_denial, self.endpoints))
            )
        )
        for endpoint in self.endpoints:
            if denial := self.token_denial(endpoint):
                raise ValueError(denial)

    def find_token(self) -> bool:
        """Looks for a stored token when a node requires one and no login is stored for the node's
        address.

        The node's certificate then shows whether it belongs to the site of that token.
        """
        if self.tls is None:
            self._adopt(_stored_credentials(self.endpoints, fall_back_to_sole=True))
        return bool(self.token)

    def _adopt(self, stored: dict[str, Any]) -> None:
        if not stored:
            return
        # TLS is set first, so that another thread never sees the token without TLS.
        self.tls = self.tls or tls_context(stored.get("ca", ""), "credentials.toml")
        if self._may_use_stored_token:
            self.token = self.token or validate_token(stored.get("token", ""))

    def token_denial(self, endpoint: str) -> str:
        """Returns why this endpoint must not be called, or an empty string if it may."""
        if (
            self.token
            and self.tls is None
            and not re.fullmatch(r"localhost|::1|127(\.\d+){3}", address(endpoint)[0])
        ):
            return (
                f"the token would go to {endpoint} without TLS: run `labkeeper login`, or set ca= "
                "or LABKEEPER_CA_FILE to its ca.crt"
            )
        return ""


def parse_endpoints(endpoints: Endpoints) -> list[str]:
    configured = _default_endpoints() if endpoints is None else endpoints
    parsed = [
        _endpoint(text)
        for text in (configured.split(",") if isinstance(configured, str) else configured)
        if text.strip()
    ]
    if not parsed:
        raise ValueError("no endpoints given: pass a list like 'lab-a:7600,lab-b:7600'")
    return parsed


def _default_endpoints() -> str:
    return os.environ.get("LABKEEPER_ENDPOINTS") or f"127.0.0.1:{find_port() or PORT_DEFAULT}"


def address(endpoint: str) -> tuple[str, int]:
    host, _, port = endpoint.rpartition(":")
    return host.strip("[]"), int(port)


def _endpoint(text: str) -> str:
    found = re.fullmatch(
        r"(?:http://)?([\w-]{1,63}(?:\.[\w-]{1,63})*\.?|\[[\w:.%]+\])(?::(\d{1,5}))?/?",
        text.strip(),
        re.ASCII,
    )
    if not found or not 0 < int(found[2] or PORT_DEFAULT) < 2**16:
        raise ValueError(f"{text!r} is not a node address: use HOST:PORT, such as 'lab-a:7600'")
    return f"{found[1]}:{found[2] or PORT_DEFAULT}"


def _whoami() -> str:
    user = next(filter(None, map(os.environ.get, ("USER", "LOGNAME", "USERNAME"))), None)
    return f"{user or f'uid{os.getuid()}'}@{socket.gethostname()}"


def _token() -> str:
    file = os.environ.get("LABKEEPER_TOKEN_FILE")
    try:
        return os.environ.get("LABKEEPER_TOKEN") or (read_text(file) if file else "")
    except OSError as error:
        # The message omits the file name, because that may be the token itself.
        raise OSError(
            error.errno,
            f"LABKEEPER_TOKEN_FILE: {error.strerror}; to pass the token itself, use "
            "LABKEEPER_TOKEN",
        ) from None


def validate_token(token: str) -> str:
    if isinstance(token, os.PathLike) or (
        not token.strip().startswith("lk_") and ("/" in token or os.path.isfile(token))
    ):
        # The message omits the argument, because it may be a secret after all.
        raise ValueError(
            "the token looks like a file name: pass token=Path(FILE).read_text(), or set "
            "LABKEEPER_TOKEN_FILE to the file"
        )

    if not re.fullmatch(r"[!-~]*", token.strip()):
        raise ValueError(
            "the token contains spaces or other invalid characters: pass only the string that "
            "begins with lk_"
        )
    return token.strip()


def credentials_path() -> str:
    config = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser(os.path.join("~", ".config"))
    return os.environ.get("LABKEEPER_CREDENTIALS") or os.path.join(
        config, "labkeeper", "credentials.toml"
    )


def stored_sites() -> list[dict[str, Any]]:
    """Returns the entries of the file that a login writes."""
    path = credentials_path()
    if not os.path.exists(path):
        return []
    if os.name == "posix" and os.stat(path).st_mode & 0o077:
        raise PermissionError(
            f"{path} is accessible to other users: chmod 600 it, and revoke the tokens in it"
        )
    import tomllib

    try:
        return [
            site | {"endpoints": list(map(str, site.get("endpoints", ())))}
            for site in tomllib.loads(read_text(path)).get("site", [])
        ]
    except (ValueError, TypeError, AttributeError) as error:
        raise ValueError(
            f"{path} cannot be read ({error}): remove it, and run `labkeeper login` again"
        ) from None


def _stored_credentials(endpoints: list[str], *, fall_back_to_sole: bool) -> dict[str, Any]:
    """Returns the stored credentials for the site of these endpoints. `fall_back_to_sole` falls
    back to the only stored site.
    """
    sites = stored_sites()
    fallback = sites[0] if fall_back_to_sole and len(sites) == 1 else {}
    return next((site for site in sites if set(site["endpoints"]) & set(endpoints)), fallback)


def read_text(path: File) -> str:
    """Returns the text of a user's file, which PowerShell may have written in UTF-16."""
    with open(os.path.expanduser(path), "rb") as file:
        encoding = (
            "utf-16"
            if file.peek(2)[:2] in (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
            else "utf-8-sig"
        )
        with io.TextIOWrapper(file, encoding, "replace") as text:
            return text.read()


def tls_context(pem: str, source: File) -> ssl.SSLContext:
    import ssl

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_alpn_protocols(["http/1.1"])
    try:
        context.load_verify_locations(cadata=pem)
    except (ssl.SSLError, ValueError, TypeError):
        raise ValueError(
            f"{source} contains no certificate in PEM format: copy keys/ca.crt from a node's data "
            "directory"
        ) from None
    return context
