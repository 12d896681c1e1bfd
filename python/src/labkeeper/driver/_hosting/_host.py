"""`driver host`: runs one driver on the computer that the instrument is attached to, for the node
of its site with the newest epoch.

Before the host replies OK to a node, it stores the epoch on disk and kills the previous owner's
process. It then relays frames between the node and a new process. The settings come from the host's
own arguments, never from the network. So does the code, unless the host is paired. The state and
the pairing are read at each connection, so `driver join` and `driver reset` need no restart.
"""

from __future__ import annotations

import contextlib
import io
import logging
import socket
import threading
import time
from dataclasses import dataclass
from logging.handlers import RotatingFileHandler
from pathlib import Path
from typing import IO, Any, cast

from ..._rpc._wire import pb, to_value
from .._code import Code
from .._declarations._class import Value
from .._execution._port import ConfigError, Port, failure
from .._execution._process import Process
from .._twin import Server, hang_up
from . import _host_install
from ._host_pairing import TlsStream, server_context
from ._host_state import RESET_REMEDY, Claim, HostFiles, parse_request, refusal

log = logging.getLogger("labkeeper.host")

# A node sends ten heartbeats per second. After three lease periods without one, it cannot be the
# owner.
SILENCE_MAX_S = 5.0
# How soon a connection ends after the host was paired or reset. A user does not notice a second.
PAIRING_CHECK_S = 1.0
# A refused node keeps trying. One line a minute shows that, and does not displace the rest of the
# log.
REFUSAL_LOG_S = 60.0
# The log and its older files take at most 20 MB, which is months of a driver that prints a line a
# minute.
LOG_BYTES_MAX = 5 << 20
LOG_BACKUPS = 3
# The longest first line is that of a deployment, with about 200 bytes.
_LINE_BYTES_MAX = 400
_TLS_HANDSHAKE = b"\x16"


def log_to(handler: logging.Handler) -> None:
    handler.setFormatter(logging.Formatter("%(asctime)s %(message)s"))
    log.setLevel(logging.INFO)
    log.addHandler(handler)


def log_file(file: Path) -> logging.Handler:
    return RotatingFileHandler(
        file,
        maxBytes=LOG_BYTES_MAX,
        backupCount=LOG_BACKUPS,
        encoding="utf-8",
        errors="backslashreplace",
    )


@dataclass
class _Owner:
    connection: socket.socket
    claim: Claim
    pairing: str
    process: Process | None = None


class Host(Server):
    """`local` is the code and the class from the command line. A paired host does not need them."""

    def __init__(
        self,
        local: tuple[Code, str] | None,
        settings: dict[str, Value],
        address: str,
        files: HostFiles,
    ) -> None:
        self._local = local
        self._settings = settings
        self._files = files
        if pairing := files.read_pairing():
            server_context(files, pairing)
        self._lock = threading.Lock()
        self._owner: _Owner | None = None
        self._refusals: set[str] = set()
        self._refusals_since = time.monotonic()
        super().__init__(address)
        files.write_claim(files.read_claim())

    def serve(self, connection: socket.socket) -> None:
        connection.settimeout(SILENCE_MAX_S)
        peer = connection.getpeername()[0]
        if not (first := connection.recv(1, socket.MSG_PEEK)):
            return

        pairing = self._files.read_pairing()
        if first != _TLS_HANDSHAKE:
            with connection.makefile("rb") as reader, connection.makefile("wb") as writer:
                line = reader.readline(_LINE_BYTES_MAX)
                if not pairing:
                    self._serve_node(connection, line, reader, writer, "")
                elif parse_request(line):
                    self._refuse(
                        writer,
                        peer,
                        "DOWN it is paired, but not with this site at this address; "
                        f"{RESET_REMEDY}",
                    )
            return

        if not pairing:
            return self._log_refusal(
                f"{peer}: its site expects a paired host, but this host is not paired"
            )

        try:
            stream = TlsStream(connection, server_context(self._files, pairing))
        except (OSError, ConfigError) as error:
            return self._log_refusal(
                f"{peer}: TLS with the keys of this host's pairing has failed: {error}"
            )

        reader = io.BufferedReader(stream)
        writer = cast("Any", stream)
        line = reader.readline(_LINE_BYTES_MAX)
        if line.startswith(_host_install.REQUEST):
            _host_install.serve(self._files.drivers, list(self._settings), line, reader, writer)
        else:
            self._serve_node(connection, line, reader, writer, pairing)

    def _refuse(self, writer: IO[bytes], who: str, response: str) -> None:
        self._log_refusal(f"{who}: {response}")
        writer.write(f"{response}\n".encode())
        writer.flush()

    def _log_refusal(self, text: str) -> None:
        if time.monotonic() > self._refusals_since + REFUSAL_LOG_S:
            self._refusals = set()
            self._refusals_since = time.monotonic()
        if text not in self._refusals:
            self._refusals.add(text)
            log.warning("refused %s", text)

    def _admit(self, claim: Claim, *, is_paired: bool) -> str | None:
        """Stores the claim, or returns the response that refuses it."""
        try:
            stored = self._files.read_claim()
            if is_paired and stored.site != claim.site:
                # The epochs of another site do not apply to the one that the host was paired with.
                stored = Claim()
            serves_old_node = self._owner is not None and not self._owner.claim.site
            if response := refusal(stored, claim, serves_old_node=serves_old_node):
                return response

            newest = claim._replace(
                site=claim.site or stored.site, level=max(claim.level, stored.level)
            )
            if newest != stored:
                self._files.write_claim(newest)
        except OSError as error:
            return f"DOWN the host's state file cannot be written: {error.strerror}"
        except ConfigError:
            return "DOWN the host's state file is damaged; delete it while no previous owner runs"
        return None

    def _serve_node(
        self,
        connection: socket.socket,
        line: bytes,
        reader: IO[bytes],
        writer: IO[bytes],
        pairing: str,
    ) -> None:
        if not (request := parse_request(line)):
            return

        claim, node = request
        who = f"{node} at {connection.getpeername()[0]}, epoch {claim.epoch}"
        owner = _Owner(connection, claim, pairing)
        with self._lock:
            if response := self._admit(claim, is_paired=bool(pairing)):
                return self._refuse(writer, who, response)
            if self._owner:
                hang_up(self._owner.connection)
                if self._owner.process:
                    self._owner.process.stop()
            self._owner = owner

        log.info("serving %s%s", who, ", over TLS" if pairing else "")
        try:
            writer.write(b"OK\n")
            writer.flush()
            self._relay(owner, Port(reader, writer))
        except OSError as error:
            log.info("stopped serving %s: %s", who, error)
        finally:
            with self._lock:
                if self._owner is owner:
                    self._owner = None

    def _relay(self, owner: _Owner, node: Port) -> None:
        def forward_to_node() -> None:
            assert owner.process
            for message in owner.process.messages():
                if message.HasField("ended"):
                    log.info("the driver has ended: %s", message.ended)
                with contextlib.suppress(OSError):
                    node.send(message)

        forwarder = threading.Thread(target=forward_to_node, daemon=True)
        checked_at = time.monotonic()

        try:
            while True:
                request = node.receive(pb.ToDriver)
                if time.monotonic() > checked_at + PAIRING_CHECK_S:
                    checked_at = time.monotonic()
                    if self._files.read_pairing() != owner.pairing:
                        raise ConnectionError("the host's pairing has changed")

                if request.HasField("hello"):
                    try:
                        code, packages = self._code_for(
                            request.hello, is_paired=bool(owner.pairing)
                        )
                    except ConfigError as error:
                        self._log_refusal(f"the site's code {request.hello.digest!r:.40}: {error}")
                        node.send(pb.FromDriver(failure=failure(error)))
                        continue

                    request = self._local_hello(request.hello)
                    if not owner.process:
                        self._start_process(owner, code, packages)
                        forwarder.start()
                if owner.process:
                    owner.process.send(request)
        finally:
            hang_up(owner.connection)
            if owner.process:
                owner.process.stop()
                forwarder.join()

    def _start_process(self, owner: _Owner, code: Code, packages: Path | None) -> None:
        with self._lock:
            if self._owner is not owner:
                raise ConnectionError("another node has connected")
            owner.process = Process(code, packages, lambda line: log.info("driver: %s", line))

    def _code_for(self, hello: Any, *, is_paired: bool) -> tuple[Code, Path | None]:
        """Returns the code that the site names, and the folder of its packages. Raises if the host
        does not have it.
        """
        if is_paired and (deployed := _host_install.find(self._files.drivers, hello.digest)):
            return Code(deployed / "code"), deployed / "packages"
        if not self._local:
            raise ConfigError(
                "the host does not have the code that site.toml names; run `labkeeper driver "
                "deploy`"
            )

        code, class_name = self._local
        if (hello.class_name, hello.digest) != (class_name, digest := code.digest()):
            remedy = (
                "run `labkeeper driver deploy`"
                if is_paired
                else "run it with the code that site.toml names"
            )
            raise ConfigError(f"the host has {class_name} of {code.title} ({digest}); {remedy}")
        return code, None

    def _local_hello(self, hello: Any) -> Any:
        """Returns the node's hello with the host's own settings."""
        settings = {key: to_value(value) for key, value in self._settings.items()}
        local = {
            "class_name": hello.class_name,
            "link": "host",
            "settings": settings,
            "timeout_ms": hello.timeout_ms,
        }
        return pb.ToDriver(
            hello={
                "protocol": hello.protocol,
                "has_guard": hello.has_guard,
                "repeats_setters": hello.repeats_setters,
                "extra_credit": hello.extra_credit,
                **local,
            }
        )
