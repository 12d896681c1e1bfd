"""Prints a CycloneDX SBOM of the binary and the web UI, from the lock files. It has no timestamp or
serial number.
"""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote

# Registry type, name, version and licence.
Library = tuple[str, str, str, str]


def crates() -> Iterator[Library]:
    """Yields the third-party crates that are linked into the binary for $RUST_TARGET, or for this
    machine.
    """
    tree = [
        "cargo",
        "tree",
        "--locked",
        "-p",
        "labkeeper",
        "-e",
        "normal,no-proc-macro",
        "--prefix",
        "none",
        "--format",
        "{p}|{l}|",
    ]
    tree += ["--target", os.environ["RUST_TARGET"]] if "RUST_TARGET" in os.environ else []
    for line in subprocess.check_output(tree, text=True).splitlines():
        package, licence, _ = line.split("|")
        name, version = package.split()[:2]
        if not name.startswith("labkeeper"):
            yield (
                "cargo",
                name,
                version.removeprefix("v"),
                " OR ".join(part.strip() for part in licence.split("/")),
            )


def packages() -> Iterator[Library]:
    """Yields the web UI's npm dependencies, without build tools."""
    for path, package in json.loads(Path("ui/package-lock.json").read_text())["packages"].items():
        if path and not package.get("dev"):
            yield "npm", path.rpartition("node_modules/")[2], package["version"], package["license"]


def component(kind: str, name: str, version: str, licence: str) -> dict[str, object]:
    """Returns the SBOM entry of one library."""
    purl = f"pkg:{kind}/{quote(name)}@{quote(version)}"
    return {
        "type": "library",
        "name": name,
        "version": version,
        "purl": purl,
        "licenses": [{"expression": licence}],
    }


if __name__ == "__main__":
    sbom = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "metadata": {
            "component": {"type": "application", "name": "labkeeper", "version": sys.argv[1]}
        },
        "components": [component(*library) for library in sorted({*crates(), *packages()})],
    }
    json.dump(sbom, sys.stdout, indent=1)
