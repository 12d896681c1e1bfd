#!/usr/bin/env bash
# Checks the tools without which nothing can be built or tested, and names all that are missing.
# The README lists the same tools.
# Usage: scripts/check-tools.sh build|test|wheel
set -euo pipefail
cd "$(dirname "$0")/.."

missing=()

has_rust() { # VERSION
    local installed
    installed=$(cargo --version 2>/dev/null | cut -d ' ' -f 2)
    printf '%s\n' "$1" "$installed" | sort --version-sort --check=quiet
}

# The version of `engines` in ui/package.json.
has_node() {
    local major
    IFS=v. read -r _ major _ < <(node --version 2>/dev/null)
    ((major >= 26))
}

has_python() {
    python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null
}

rust_version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
has_rust "$rust_version" || missing+=("Rust $rust_version or later: \`rustup update\`, or https://rustup.rs")
command -v cc >/dev/null || missing+=("a C compiler: the package gcc")
if ! has_node || ! command -v npm >/dev/null; then
    missing+=("Node.js 26 or later, with npm: https://nodejs.org
    Without it, \`cargo run -- demo\` and \`cargo test\` work, but have no web UI.")
fi

if [ "$1" = test ]; then
    # It ends a test's processes when the test itself is killed.
    command -v setpriv >/dev/null || missing+=("setpriv: the package util-linux")
fi

if [ "$1" = wheel ]; then
    command -v objdump >/dev/null || missing+=("objdump: the package binutils")
    python3 -m pip --version >/dev/null 2>&1 || missing+=("pip: activate a virtual environment")
fi

if [ "$1" != build ]; then
    if ! has_python; then
        missing+=("Python 3.11 or later, as python3")
    elif ! python3 -c 'import ensurepip' 2>/dev/null; then
        scripts/install-packages.sh python3-venv || missing+=("Python's venv: the package python3-venv")
    fi
fi

if [ ${#missing[@]} -gt 0 ]; then
    echo "These tools are missing or too old. Install them, and run the command again:" >&2
    printf '  - %s\n' "${missing[@]}" >&2
    exit 1
fi
