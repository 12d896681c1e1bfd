#!/usr/bin/env bash
# Installs cargo-nextest if it is missing. With `lints`, it installs rustfmt and clippy instead.
# It needs no root.
# Usage: scripts/setup-rust.sh [lints]
set -euo pipefail
cd "$(dirname "$0")/.."

if [ "${1:-}" = lints ]; then
    cargo fmt --version >/dev/null 2>&1 || rustup component add rustfmt
    cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
    exit 0
fi

# This also fails if nextest is older than .config/nextest.toml requires. An optimised runner would not make the tests faster.
cargo nextest show-config version >/dev/null 2>&1 || cargo install cargo-nextest@0.9.143 --locked --debug
