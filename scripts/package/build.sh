#!/usr/bin/env bash
# Builds the program that is packed, into target/package-build: with no path of this machine in it, so that any folder gives the same bytes.
set -euo pipefail
cd "$(dirname "$0")/../.."
cargo_home=${CARGO_HOME:-$HOME/.cargo}
export RUSTFLAGS="--remap-path-prefix=$PWD=labkeeper --remap-path-prefix=$cargo_home=cargo" CFLAGS="-ffile-prefix-map=$cargo_home=cargo"
# Stripped by the linker: the build id is a hash of all that it writes, and some names of symbols depend on the folder.
CARGO_PROFILE_RELEASE_DEBUG=0 exec cargo rustc --locked --release --features require-ui -p labkeeper --target-dir target/package-build \
    --bin labkeeper -- -C strip=symbols
