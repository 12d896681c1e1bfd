"""Helpers that build wheels: those of the package, and small ones for a driver's dependencies."""

import shutil
import subprocess
import zipfile

from harness import ROOT


def run(*command, **more):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, **more).stdout


def copy_checkout(tmp_path):
    """Copies the package's files as a fresh clone has them, without generated files."""
    ignored = shutil.ignore_patterns(".*", "__pycache__", "dist", "descriptors.bin", "demo.toml")
    for folder in ("python", "proto/labkeeper", "deploy/demo"):
        shutil.copytree(ROOT / folder, tmp_path / "checkout" / folder, ignore=ignored)
    for file in (*ROOT.glob("LICENSE-*"), ROOT / ".gitignore"):
        shutil.copy(file, tmp_path / "checkout")
    return tmp_path / "checkout"


def write_wheel(folder, name, version, files, metadata=""):
    folder.mkdir(exist_ok=True)
    info = f"{name}-{version}.dist-info"
    files |= {
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{metadata}",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    with zipfile.ZipFile(wheel := folder / f"{name}-{version}-py3-none-any.whl", "w") as packed:
        for path, text in {
            **files,
            f"{info}/RECORD": "".join(f"{path},,\n" for path in [*files, f"{info}/RECORD"]),
        }.items():
            packed.writestr(path, text)
    return wheel
