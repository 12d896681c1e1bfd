"""Keeps a deployment from replacing a package of this environment with a release from an index.

A package that was installed from a folder, a file or git has a version number too. A release with
that number can have other code. Installers record such an origin in direct_url.json (PEP 610).
"""

from __future__ import annotations

import importlib.metadata
import json
import re
from pathlib import Path
from typing import Any

from .._execution._port import ConfigError

_NAME = re.compile(r"[A-Za-z0-9][\w.-]*")


def requirement_of(package: str) -> str:
    """Returns a requirement for the installed version of a package."""
    origin = _origin(package)
    if git := _git_url(origin):
        return f"{package} @ {git}"
    return f"{package}=={importlib.metadata.version(package)}"


def check_no_folder(requirements: list[str]) -> None:
    """Refuses packages from folders. A lock for them would fail with an unclear message."""
    for line in requirements:
        if (name := _NAME.match(line)) and "dir_info" in (origin := _origin(name[0])):
            raise _refusal(name[0], origin)


def check_lock(lines: list[str]) -> None:
    """Refuses a lock file that would install other code than this environment has."""
    for line in lines:
        name = _NAME.match(line)
        if not name or not (origin := _origin(name[0])):
            continue

        archive = origin.get("archive_info", {})
        checksum = archive.get("hashes", {}).get("sha256") or archive.get("hash", "")
        identity = origin.get("vcs_info", {}).get("commit_id") or checksum.rpartition("=")[2]
        if "archive_info" in origin and not identity:
            # uv records no hash, but the file may still be there.
            identity = _checksum_of(origin["url"])
        if not identity or identity not in line:
            raise _refusal(name[0], origin)


def _origin(package: str) -> dict[str, Any]:
    """Returns an empty dict for a package that is not installed, or that comes from an index."""
    try:
        found = importlib.metadata.distribution(package)
    except importlib.metadata.PackageNotFoundError:
        return {}

    # A package of conda has the folder in which it was built as its origin.
    if (found.read_text("INSTALLER") or "").strip() == "conda":
        return {}
    if text := found.read_text("direct_url.json"):
        return dict(json.loads(text))

    # `setup.py develop` leaves the metadata in the checkout.
    folder = Path(str(found.locate_file(""))).absolute()
    is_checkout = found.read_text("PKG-INFO") and any(
        (each / "setup.py").exists() for each in (folder, folder.parent)
    )
    return {"url": folder.as_uri(), "dir_info": {}} if is_checkout else {}


def _git_url(origin: dict[str, Any]) -> str:
    if origin.get("vcs_info", {}).get("vcs") != "git":
        return ""
    subdirectory = f"#subdirectory={origin['subdirectory']}" if "subdirectory" in origin else ""
    return f"git+{origin['url']}@{origin['vcs_info']['commit_id']}{subdirectory}"


def _checksum_of(url: str) -> str:
    import hashlib
    from urllib.parse import urlparse
    from urllib.request import url2pathname

    parts = urlparse(url)
    file = Path(url2pathname(parts.path))
    is_here = parts.scheme == "file" and file.is_file()
    return hashlib.sha256(file.read_bytes()).hexdigest() if is_here else ""


def _refusal(package: str, origin: dict[str, Any]) -> ConfigError:
    if git := _git_url(origin):
        remedy = f'list it as "{package} @ {git}" in the dependencies'
    elif "archive_info" in origin:
        remedy = "put that file into the folder of --wheels, and pass --upgrade"
    else:
        remedy = (
            "put its source, or a link to it, beside the driver and take it off the dependencies; "
            "or build it with `pip wheel`, install that wheel here, and pass its folder as --wheels"
        )

    return ConfigError(
        f"nothing was deployed: {package} is installed here from {origin['url']}, and the site "
        f"would get other code; {remedy}"
    )
