"""Packs a built program and the manual into the wheel `labkeeper-node`, and prints the wheel's
path.

The output is reproducible for the same inputs. $EMULATOR is the command that runs a program for
another architecture.
Usage: node_wheel.py PROGRAM SBOM MANUAL DIRECTORY
"""

import base64
import hashlib
import json
import os
import re
import subprocess
import sys
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The libraries that every manylinux system has, as far as the program needs them.
SYSTEM_LIBRARY = re.compile(r"(libc|libm|libdl|librt|libpthread|libgcc_s|ld-linux-[\w-]+)\.so\.\d+")
# The oldest glibc that Rust supports.
GLIBC_MINOR_MIN = 17

METADATA = """\
Metadata-Version: 2.4
Name: labkeeper-node
Version: {version}
Summary: The program of Labkeeper, a fault-tolerant lab control system: node, web UI, demo and command line
Project-URL: Source, https://github.com/labkeeper/labkeeper
License-Expression: MIT OR Apache-2.0
License-File: LICENSE-APACHE
License-File: LICENSE-MIT
Requires-Python: >=3.11
Classifier: Operating System :: POSIX :: Linux

Install it as `labkeeper[node]`. The file sboms/labkeeper.cdx.json lists the libraries in the program with their licences.
"""  # noqa: E501


def platform_tag(headers: str, target: str) -> str:
    """Returns the oldest manylinux tag that the program runs on, from the output of `objdump -p`
    and the Rust target.
    """
    if not target.endswith("-linux-gnu"):
        sys.exit(
            f"the program is for {target}; a manylinux wheel needs a build for Linux with glibc"
        )
    if others := [
        name
        for name in re.findall(r"NEEDED\s+(\S+)", headers)
        if not SYSTEM_LIBRARY.fullmatch(name)
    ]:
        sys.exit(
            f"the program needs {', '.join(others)}, which a manylinux system may lack; link it "
            "statically"
        )
    minors = [int(minor) for minor in re.findall(r"\bGLIBC_2\.(\d+)", headers)]
    # Packed relocations need glibc 2.36, and have a symbol version without a number.
    minors += [36] if "GLIBC_ABI_DT_RELR" in headers else []
    return f"manylinux_2_{max([GLIBC_MINOR_MIN, *minors])}_{target.partition('-')[0]}"


def pack(
    program: Path,
    sbom: Path,
    manual: Path,
    directory: Path,
    compression: int = zipfile.ZIP_DEFLATED,
) -> Path:
    build = json.loads(
        subprocess.check_output(
            [*os.environ.get("EMULATOR", "").split(), program.absolute(), "--version", "--json"]
        )
    )
    tag = "py3-none-" + platform_tag(
        subprocess.check_output(["objdump", "-p", program], text=True), build["target"]
    )
    name = f"labkeeper_node-{build['version']}"
    binary = program.read_bytes()
    info = {
        "METADATA": METADATA.format(version=build["version"]).encode(),
        "WHEEL": (
            f"Wheel-Version: 1.0\nGenerator: labkeeper\nRoot-Is-Purelib: false\nTag: {tag}\n"
        ).encode(),
        "entry_points.txt": b"[console_scripts]\nlabkeeper = labkeeper_node:main\n",
        "sboms/labkeeper.cdx.json": sbom.read_bytes(),
        **{
            f"licenses/{licence}": (ROOT / licence).read_bytes()
            for licence in ("LICENSE-APACHE", "LICENSE-MIT")
        },
    }
    if not (manual / "index.html").exists():
        sys.exit(f"{manual} has no manual; run `make docs`")
    pages = sorted(path for path in manual.rglob("*") if path.is_file())
    files = {
        "labkeeper_node/__init__.py": (
            ROOT / "python/node/labkeeper_node/__init__.py"
        ).read_bytes(),
        "labkeeper_node/labkeeper": binary,
        # pip installs these below the environment's own folder.
        **{
            (
                f"{name}.data/data/share/doc/labkeeper/html/{path.relative_to(manual)}"
            ): path.read_bytes()
            for path in pages
        },
        **{f"{name}.dist-info/{path}": content for path, content in info.items()},
    }
    record = f"{name}.dist-info/RECORD"
    files[record] = "".join(
        [*(f"{path},{digest(data)},{len(data)}\n" for path, data in files.items()), f"{record},,\n"]
    ).encode()
    directory.mkdir(parents=True, exist_ok=True)
    wheel = directory / f"{name}-{tag}.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        for path, content in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = (0o100755 if content is binary else 0o100644) << 16
            archive.writestr(entry, content, compression)
    return wheel


def digest(content: bytes) -> str:
    return (
        "sha256=" + base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    )


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit(__doc__)
    print(pack(Path(sys.argv[1]), Path(sys.argv[2]), Path(sys.argv[3]), Path(sys.argv[4])))
