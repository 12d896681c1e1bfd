#!/usr/bin/env bash
# Installs rustfmt, clippy and cargo-nextest, if they are missing. It needs no root.
set -euo pipefail
cd "$(dirname "$0")/.."

cargo fmt --version >/dev/null 2>&1 || rustup component add rustfmt
cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
# This also fails if nextest is older than .config/nextest.toml requires. An optimised runner would not make the tests faster.
cargo nextest show-config version >/dev/null 2>&1 || cargo install cargo-nextest@0.9.143 --locked --debug
