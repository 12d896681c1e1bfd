"""A user's calls about driver hosts: `driver invite`, `driver unpair`, and the part of
`driver deploy` that reaches a paired host.
"""

from __future__ import annotations

import io
import json
import os
import tomllib
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from ..._formats._output import echo
from ..._rpc import _wire
from ..._rpc._core import OpenStream, Plan, read_stream
from ..._rpc._web import Refusal, TransportError
from ...errors import Rejected
from .._code import Code
from .._deployment._deploy import DeployFailed
from .._deployment._site_api import SiteApi
from .._execution._port import ConfigError

_DEPLOY = "DriverHostService/DeployToHost"
_HOST_IS_UNREACHABLE = "LAB6002"
_CREDENTIAL_NEEDED = "LAB8001"
# A node accepts a request of 32 MiB.
ARCHIVE_BYTES_MAX = 31 << 20
# Enough to send the largest archive at 2 Mbit/s. A node itself gives up on a host after a minute of
# silence.
TRANSFER_S = 150.0


def invite(site: SiteApi, address: str, lifetime_s: float) -> str:
    """Returns the instructions for the host's computer."""
    try:
        invitation = site.call(
            "DriverHostService/InviteHost",
            address=address,
            lasts_ms=max(1, round(lifetime_s * 1000)),
        )
    except Rejected as error:
        if error.code == _CREDENTIAL_NEEDED:
            error.remedy = (
                "Log in with `python -m labkeeper login`. A site without TLS needs `labkeeper "
                "cluster secure` and a user first."
            )
        raise

    command = f"python -m labkeeper driver join {invitation.code} --to {invitation.to} --state FILE"
    return (
        f"run this on the computer at {address} within {lifetime_s / 60:g} min, with the --state "
        f"of its driver host:\n  {command}"
    )


def pairing_secret(site: SiteApi, address: str) -> str:
    """Returns the name of the secret that holds a host's pairing. It is empty if the host is not
    paired.
    """
    return str(site.call("DriverHostService/GetHost", address=address).secret)


def unpair(site: SiteApi, address: str, *, force: bool) -> None:
    if not (secret := pairing_secret(site, address)):
        raise ConfigError(
            f"no driver host at {address} is paired; write the address as in the device's link"
        )

    devices = {} if force else tomllib.loads(site.show()).get("devices", {})
    for name, keys in devices.items():
        if keys.get("link", "").lower() == f"host://{address}".lower():
            raise ConfigError(
                f"{keys['segment']}/{name} uses this host. Without the pairing, its outputs keep "
                "their values, and no interlock can make them safe. Switch them off, and then "
                "remove the device or pass --force"
            )

    site.call(
        "AccessService/RemoveSecret",
        name=secret,
        reason=f"unpair the driver host {address}",
        id=site.request_id(),
    )


class PairedHost:
    """Deploys to a paired host, through the first node that reaches it."""

    def __init__(self, site: SiteApi, address: str) -> None:
        self._site = site
        self._address = address
        failures = []
        for self._endpoint in site.endpoints():
            try:
                self._request({"digest": "0" * 32, "class_name": "Driver"}, lambda _: None)
                return
            except (TransportError, Rejected) as error:
                if isinstance(error, Rejected) and error.code != _HOST_IS_UNREACHABLE:
                    raise
                failures.append(f"{self._endpoint}: {getattr(error, 'message', error)}")

        raise DeployFailed(
            "\n  ".join(
                [
                    f"the site was not changed: no node reaches the driver host at {address}",
                    *failures,
                ]
            )
        )

    def installed_tags(self, digest: str, class_name: str) -> dict[str, Any] | None:
        """Returns the tags that a class of deployed code declares, or None if the host cannot
        tell.
        """
        try:
            return self._request({"digest": digest, "class_name": class_name}, lambda _: None)
        except (TransportError, Rejected):
            return None

    def install(self, code: Code, class_name: str, wheels: Path | None, *, again: bool) -> None:
        fields = {
            "digest": code.digest(),
            "class_name": class_name,
            "archive": _archive(code, wheels),
            "again": again,
        }
        echo(f"{self._address}: sending {code.title} through {self._endpoint}", flush=True)

        try:
            self._request(
                fields,
                lambda line: echo(
                    f"{self._address}: {''.join(filter(str.isprintable, line))}", flush=True
                ),
            )
        except (TransportError, Rejected) as error:
            raise DeployFailed(f"the site was not changed: {error}") from None

    def _request(
        self, fields: dict[str, Any], show: Callable[[str], None]
    ) -> dict[str, Any] | None:
        def plan() -> Plan[dict[str, Any] | None]:
            yield OpenStream(
                self._endpoint,
                _DEPLOY,
                _wire.encode(_DEPLOY, {"address": self._address, **fields}),
                TRANSFER_S,
            )
            while reports := (yield from read_stream(_DEPLOY, TRANSFER_S)):
                for report in reports:
                    if report.tags_json:
                        tags: dict[str, Any] | None = json.loads(report.tags_json)
                        return tags
                    show(report.line)
            raise TransportError("the node has stopped")

        try:
            return self._site.execute(plan())
        except Refusal as refusal:
            raise Rejected(refusal.message, refusal.code, refusal.remedy) from None


def _archive(code: Code, wheels: Path | None) -> bytes:
    files = {f"code/{name}": code.folder / name for name in code.files()}
    files |= (
        {f"wheels/{file.name}": file for file in wheels.iterdir() if file.is_file()}
        if wheels
        else {}
    )
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w") as packed:
        for name, file in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (0o755 if os.access(file, os.X_OK) else 0o644) << 16
            packed.writestr(entry, file.read_bytes(), zipfile.ZIP_DEFLATED)
            if content.tell() > ARCHIVE_BYTES_MAX:
                raise ConfigError(
                    f"with {file}, the code and its wheels exceed {ARCHIVE_BYTES_MAX >> 20} MiB; "
                    "install large files on the host's computer"
                )
    return content.getvalue()
