#!/usr/bin/env bash
# Builds the binary for the packages into target/package-build. Local paths are remapped, so the result is the same in any folder.
set -euo pipefail
cd "$(dirname "$0")/../.."
cargo_home=${CARGO_HOME:-$HOME/.cargo}
export RUSTFLAGS="--remap-path-prefix=$PWD=labkeeper --remap-path-prefix=$cargo_home=cargo" CFLAGS="-ffile-prefix-map=$cargo_home=cargo"
# Cargo hashes the path of the compiler wrapper into the symbol names.
export RUSTC_WORKSPACE_WRAPPER=
if commit=$(git rev-parse HEAD 2>/dev/null); then export LABKEEPER_COMMIT=$commit; fi
# The linker strips the binary, because the build id is a hash of the linker's output and some symbol names depend on the folder.
CARGO_PROFILE_DIST_DEBUG=0 exec cargo rustc --locked --profile dist --features require-ui -p labkeeper --target-dir target/package-build \
    --bin labkeeper -- -C strip=symbols
