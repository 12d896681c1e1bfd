"""Performs the events of nodes, and reads where the segments are."""

import json
import subprocess
import time
from collections.abc import Callable

from harness import DEADLINE_S, Process, Site, http
from plan import Event, Keys, Kind

# The lease outlasts the stalls of a busy host. A longer one would use up the run's time.
LEASE_S = 6
TIMING = f"""
[timing]
heartbeat = "400ms"
election_timeout = ["1200ms", "1600ms"]
renew = "1200ms"
lease = "{LEASE_S}s"
write_timeout = "800ms"
guard = "1s"
"""
# The lease and the guard have ended, and read-only polling has not begun.
ISOLATION_S = LEASE_S + 2
# More frequent requests for the status would cost more than the scenarios.
STATUS_INTERVAL_S = 0.5
# A starved node runs for only this long between its pauses.
TIME_SLICE_S = 1
# The longer pauses cost the lease.
PAUSES_S = (2, ISOLATION_S, 2, ISOLATION_S, 2)


def shut_down(node: Process) -> None:
    assert node.process
    node.process.terminate()
    node.process.wait(DEADLINE_S)


class Nodes:
    def __init__(self, site: Site, home: str) -> None:
        self._site = site
        self._home = site.nodes[home]
        self._others = [node for node in site.nodes.values() if node is not self._home]
        self._cause: Kind | None = None
        # Clients use a node that is never killed.
        self.entry = self._others[0]

    def cli(self, *arguments: object) -> str:
        return self._site.cli(*arguments, "--endpoint", self.entry.endpoint)

    def cli_with_warnings(self, *arguments: object) -> str:
        command = [self._site.program, "--timeout", "30s", *map(str, arguments)]
        env = self._site.env | {"LABKEEPER_ENDPOINTS": self.entry.endpoint}
        result = subprocess.run(
            command, env=env, capture_output=True, text=True, stdin=subprocess.DEVNULL
        )

        output = result.stdout + result.stderr
        assert result.returncode == 0, f"{arguments}: {output}"
        return output

    def perform(self, event: Event) -> str:
        """Returns the output of a drain."""
        if event.kind == Kind.RETURN:
            self._bring_back()
            return ""

        output = ""
        self._cause = event.kind
        match event.kind:
            case Kind.ISOLATE:
                self._isolate()
                return ""
            case Kind.KILL:
                self._home.kill()
            case Kind.FREEZE:
                self._home.freeze()
            case Kind.DRAIN:
                output = self.cli_with_warnings(
                    "cluster", "drain", self._home.name, "--reason", "scenario"
                )

        self.wait_for_owners(lambda _, owner: owner != self._home.name)
        return output

    def harm(self, event: Event) -> None:
        """Causes a fault of the epilogue."""
        node = self._site.nodes[event.subject]
        if event.kind == Kind.STARVE:
            for pause_s in PAUSES_S:
                node.freeze()
                time.sleep(pause_s)
                node.thaw()
                time.sleep(TIME_SLICE_S)
            return

        shut_down(node)
        if event.kind == Kind.LOSE_DISK:
            history = node.data / "history"
            history.rename(node.dir / "unmounted")
            history.touch()
            node.start()

    def diagnose(self) -> str:
        """Returns the checks for which `doctor` finds a problem."""
        command = [self._site.program, "doctor", "--json", "--config", self.entry.dir / "node.toml"]
        result = subprocess.run(command, env=self._site.env, capture_output=True)
        findings = json.loads(result.stdout)
        return " ".join(finding["check"] for finding in findings if finding["verdict"] != "ok")

    def leader_pid(self) -> int:
        process = self._site.leader().process
        assert process
        return process.pid

    def segments(self) -> list[Keys]:
        _, text = http(self.entry.http_port, "GET", "/api/v1/cluster")
        return json.loads(text).get("segments", [])

    def wait_for_owners(self, is_right: Callable[[str, str], bool]) -> None:
        """`is_right` gets the names of a segment and of its owner."""
        deadline = time.monotonic() + DEADLINE_S
        while True:
            owners = {segment["name"]: segment.get("owner") for segment in self.segments()}
            if owners and all(owner and is_right(name, owner) for name, owner in owners.items()):
                return

            assert time.monotonic() < deadline, f"the owners are still {owners}"
            time.sleep(STATUS_INTERVAL_S)

    def _isolate(self) -> None:
        """Lets the owner's lease end while it still reaches its devices."""
        for node in self._others:
            node.freeze()

        time.sleep(ISOLATION_S)

        for node in self._others:
            node.thaw()

    def _bring_back(self) -> None:
        match self._cause:
            case Kind.KILL:
                self._home.start()
            case Kind.FREEZE:
                self._home.thaw()
            case Kind.DRAIN:
                self.cli("cluster", "undrain", self._home.name)
