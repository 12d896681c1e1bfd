"""Compiles the protobuf descriptors into the package at build time, and copies the demo lab. Run it
by hand after changing either.
"""

from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

HERE = Path(__file__).resolve().parent
PROTO = HERE.parent / "proto"
DESCRIPTORS = HERE / "src/labkeeper/descriptors.bin"
# The files that define only storage formats and node-to-node messages.
INTERNAL = ("peer", "history_record", "record", "snapshot")


def compile_descriptors() -> None:
    from grpc_tools import protoc

    files = [
        str(file)
        for file in sorted(PROTO.glob("labkeeper/v1/*.proto"))
        if not file.name.startswith(INTERNAL)
    ]
    if not files:
        raise RuntimeError(
            f"{PROTO} has no .proto files: build from a full checkout, or from a source "
            "distribution"
        )
    options = [
        f"-I{PROTO}",
        f"-I{HERE}",
        "--include_imports",
        f"--descriptor_set_out={DESCRIPTORS}",
    ]
    if protoc.main(["protoc", *options, *files, str(HERE / "refusal.proto")]):
        raise RuntimeError("protoc failed to compile the .proto files: see its messages above")


def copy_demo() -> None:
    (HERE / "src/labkeeper/testing/demo.toml").write_bytes(
        (HERE.parent / "deploy/demo/site.toml").read_bytes()
    )


class Hook(BuildHookInterface):  # type: ignore[type-arg]
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if (HERE / "PKG-INFO").exists():
            # A source distribution already contains the descriptors, and has the licences where
            # hatchling finds them.
            return
        compile_descriptors()
        copy_demo()
        for licence in HERE.parent.glob("LICENSE-*"):
            if self.target_name == "sdist":
                build_data["force_include"][str(licence)] = licence.name
            else:
                build_data["extra_metadata"][str(licence)] = licence.name


if __name__ == "__main__":
    compile_descriptors()
    copy_demo()
