"""Installs and configures the classes in `sweep_code`, and serves their instruments."""

import asyncio
from pathlib import Path

from plan import Keys
from rig.servers import serve_requests
from rigging import tool

from labkeeper.driver import _site_file
from labkeeper.driver._code import Code

from .device import Device

CODE = Code(Path(__file__).parents[1] / "sweep_code")


def install(directory: Path) -> dict[str, str]:
    """Returns the environment in which a node finds the code."""
    env = {"LABKEEPER_DRIVERS": str(directory / "drivers")}
    tool("install", CODE.folder, **env)
    return env


def add_code(site: Keys) -> None:
    """Adds the keys that `labkeeper driver tags` writes."""
    for keys in site["devices"].values():
        if keys.get("driver") == "python":
            keys["code"] = CODE.title
            keys["digest"] = CODE.digest()
            drawn = keys.get("tags", {})
            tags = _site_file.tags(CODE.load(keys["class"]))
            keys["tags"] = {name: tag | drawn.get(name, {}) for name, tag in tags.items()}

            # A program's tag `running` carries this key of its device.
            if description := keys["tags"].get("running", {}).pop("device_description", None):
                keys["description"] = description


async def serve(device: Device, port: int) -> None:
    async def respond(reader: asyncio.StreamReader) -> bytes:
        line = (await reader.readuntil()).decode().strip()
        if line.endswith("?"):
            return f"{device.read(line.removesuffix('?'))}\n".encode()

        name, value = line.split()
        device.write(name, float(value))
        return b"OK\n"

    await serve_requests(port, respond)
