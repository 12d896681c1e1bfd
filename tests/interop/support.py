"""Helpers for all protocols: sites with EPICS addresses, waiting for readings, and a proxy that
delays a write.
"""

import contextlib
import os
import socket
import subprocess
import threading
from unittest import mock

from harness import Site, free_port, until

import labkeeper

HEAD = '[site]\nname = "Interop"\nfailback = "off"\n[segments.hall]\n'
# For sites that need no fast failover. Their nodes must not lose their leases on a busy host.
LONG_LEASE = '[timing]\nlease = "10s"'


@contextlib.contextmanager
def running_site(directory, text, nodes=1, secrets=None, epics=False, more_toml=""):
    """Runs a site, and yields it with a client as `lab`. `secrets` makes it a closed site, and is
    called before `text` is applied.
    """
    site = Site(
        directory,
        text,
        nodes=nodes,
        node_toml=f"{LONG_LEASE if nodes == 1 else ''}\n{more_toml}",
        closed=bool(secrets),
    )
    for number, node in enumerate(site.nodes.values(), 11):
        node.epics, file = f"127.0.0.{number}", node.dir / "node.toml"
        if epics:
            file.write_text(
                file.read_text().replace("[listen]\n", f'[listen]\nepics = "{node.epics}"\n')
            )
    if secrets:
        site.apply = lambda text: None
    with site:
        if secrets:
            del site.apply
            secrets(site)
            site.apply(text)
        credentials = {"LABKEEPER_CREDENTIALS": site.env["LABKEEPER_CREDENTIALS"]}
        with (
            mock.patch.dict(os.environ, credentials),
            labkeeper.connect(site.endpoints, actor="ann", timeout=30) as site.lab,
        ):
            yield site


def set_secret(site, name, value):
    result = subprocess.run(
        [site.program, "secret", "set", name],
        input=value,
        env=site.env,
        text=True,
        capture_output=True,
    )
    assert result.returncode == 0, result.stderr


def reading(lab, tag, quality="good", value=None):
    """Waits until a tag has this quality, and this value if one is given."""
    last = None

    def matches():
        nonlocal last
        with contextlib.suppress(labkeeper.Rejected):
            last = lab.get(tag)
            return last.quality.startswith(quality) and value in (None, last.value)

    try:
        until(matches, f"{tag} is {quality} {value}")
    except AssertionError as error:
        raise AssertionError(f"{error}: {last!r} {getattr(last, 'why', '')}") from None
    return last


class DelayingProxy:
    """Forwards TCP connections. After `hold`, it keeps back the bytes that existing clients send,
    like a congested network.
    """

    def __init__(self, target_port):
        self.port, self._target, self._flows, self.has_held = (
            free_port(),
            target_port,
            [],
            threading.Event(),
        )
        self._listener = socket.create_server(("127.0.0.1", self.port))
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        self._listener.close()

    def hold(self):
        for flow in self._flows:
            flow.clear()

    def release(self):
        for flow in self._flows:
            flow.set()

    def _accept(self):
        while self._listener.fileno() >= 0:
            with contextlib.suppress(OSError):
                client, _ = self._listener.accept()
                server, flow = (
                    socket.create_connection(("127.0.0.1", self._target)),
                    threading.Event(),
                )
                flow.set()
                self._flows.append(flow)
                threading.Thread(
                    target=self._pump, args=(client, server, flow), daemon=True
                ).start()
                threading.Thread(
                    target=self._pump, args=(server, client, None), daemon=True
                ).start()

    def _pump(self, source, sink, flow):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if flow and not flow.is_set():
                    self.has_held.set()
                    flow.wait()
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
