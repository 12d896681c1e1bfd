"""What a driver host stores, and its decision whether to serve a node.

FILE                the site, its segment and the newest epoch
FILE.d/pairing.pem  the host's key, and the certificate that it accepts
FILE.d/drivers/     the code that was deployed
FILE.d/host.log
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import NamedTuple

from ..._access._private_file import make_private_folder, replace_file
from .._execution._port import ConfigError

# From this feature level, a site has no node that omits the site's id.
LEVEL_WITH_ID = 4
RESET_REMEDY = "to release it, run `python -m labkeeper driver reset` on its computer"
_REQUEST = re.compile(
    rb"LABKEEPER-(?:GATE/1|HOST/1 site=([0-9a-f-]{0,36}) level=(\d{1,3})) segment=([\w.-]{1,64}) "
    rb"epoch=(\d{1,20}) node=([\w.-]{0,64})\n"
)
_STORED = re.compile(rb"segment=([\w.-]*) epoch=(\d+)(?: site=([0-9a-f-]+) level=(\d+))?\s+")


class Claim(NamedTuple):
    """A node's ownership. A node before version 0.4 names no site."""

    segment: str = ""
    epoch: int = 0
    site: str = ""
    level: int = 0


def parse_request(line: bytes) -> tuple[Claim, str] | None:
    """Returns the claim in a node's first line, and the node's name."""
    if not (found := _REQUEST.fullmatch(line)):
        return None
    site, level, segment, epoch, node = (group.decode() for group in found.groups(b""))
    return Claim(segment, int(epoch), site, int(level or 0)), node


def refusal(stored: Claim, claim: Claim, *, serves_old_node: bool) -> str | None:
    """Returns the response that refuses a claim, or None if the host may serve it."""
    if stored.site and claim.site and claim.site != stored.site:
        return f"DOWN it belongs to another site; {RESET_REMEDY}"
    if not claim.site and stored.level >= LEVEL_WITH_ID:
        return f"DOWN it belongs to a site whose nodes have version 0.4 or later; {RESET_REMEDY}"
    if not stored.site and claim.level >= LEVEL_WITH_ID and serves_old_node:
        return "DOWN it is serving another site, whose nodes are older than version 0.4"

    # A site gives a higher epoch to the segment that receives a device.
    has_moved = claim.site and claim.site == stored.site and claim.epoch > stored.epoch
    if stored.segment not in ("", claim.segment) and not has_moved:
        return (
            f"DOWN this host serves the segment {stored.segment}; if the device has moved, delete "
            "the host's state file"
        )
    if claim.epoch < stored.epoch:
        return f"STALE epoch={stored.epoch}"
    return None


class HostFiles:
    def __init__(self, state: Path) -> None:
        self.state = state.absolute()
        self.folder = self.state.with_name(f"{state.name}.d")
        self.pairing, self.drivers, self.log = (
            self.folder / name for name in ("pairing.pem", "drivers", "host.log")
        )

    def prepare(self) -> None:
        """Checks the state file, and creates the folder beside it."""
        self.read_claim()
        if not self.state.parent.is_dir():
            raise ConfigError(f"{self.state.parent} does not exist; create it, or correct --state")
        make_private_folder(self.folder)

    def read_claim(self) -> Claim:
        if not self.state.exists():
            return Claim()
        if not (found := _STORED.fullmatch(self.state.read_bytes())):
            raise ConfigError(
                f"{self.state} is not a host's state file; choose another file, or delete it while "
                "no previous owner runs"
            )
        segment, epoch, site, level = (group.decode() for group in found.groups(b""))
        return Claim(segment, int(epoch), site, int(level or 0))

    def write_claim(self, claim: Claim) -> None:
        site = f" site={claim.site} level={claim.level}" if claim.site else ""
        replace_file(self.state, f"segment={claim.segment} epoch={claim.epoch}{site}\n")

    def read_pairing(self) -> str:
        """Returns the content of the pairing's file, which is empty if the host is not paired."""
        try:
            return self.pairing.read_text("ascii", "replace") or "damaged"
        except FileNotFoundError:
            return ""
