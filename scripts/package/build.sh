#!/usr/bin/env bash
# Builds the binary for TARGET into target/package-build. Local paths are remapped, so the result is the same in any folder.
# Usage: build.sh [benches]. With the argument, it builds labkeeper-bench from the same compiled crates.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/package/target.sh
scripts/package/setup.sh
PATH=$PWD/target/zig/bin:$PATH
cargo_home=${CARGO_HOME:-$HOME/.cargo}
export RUSTFLAGS="--remap-path-prefix=$PWD=labkeeper --remap-path-prefix=$cargo_home=cargo" CFLAGS="-ffile-prefix-map=$cargo_home=cargo"
if commit=$(git rev-parse HEAD 2>/dev/null); then export LABKEEPER_COMMIT=$commit; fi
options=(--locked --profile "$PACKAGE_PROFILE" --target "$RUST_TARGET.$GLIBC" --target-dir target/package-build -p labkeeper)
[ "${1:-}" != benches ] || exec cargo-zigbuild zigbuild "${options[@]}" -p labkeeper-benches --bin labkeeper-bench
# The linker strips the binary, because the build id is a hash of the linker's output and some symbol names depend on the folder.
exec cargo-zigbuild rustc "${options[@]}" --features require-ui --bin labkeeper -- -C strip=symbols
