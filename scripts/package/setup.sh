#!/usr/bin/env bash
# Installs the missing tools that build the program for TARGET: zig, and for another architecture qemu and Rust's standard library.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/package/target.sh

scripts/setup-python.sh target/zig scripts/package/requirements.txt
[ -n "$EMULATOR" ] || exit 0
scripts/setup-server.sh "qemu-$MACHINE" qemu-user "$LIBRARIES/lib/libc.so.6" "libc6-$ARCHITECTURE-cross"
[ -d "$(rustc --print target-libdir --target "$RUST_TARGET")" ] || rustup target add "$RUST_TARGET"
