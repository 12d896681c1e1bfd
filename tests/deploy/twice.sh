#!/usr/bin/env bash
# Rebuilds the packages of this commit from scratch in another folder, and compares their checksums with those in target/package.
set -euo pipefail
cd "$(dirname "$0")/../.."
other=$(mktemp -d)
git clone -q . "$other"
make -C "$other" package
env -C target/package sha256sum --check "$other/target/package/SHA256SUMS" || { echo "the rebuilt packages are in $other" >&2; exit 1; }
rm -rf "$other"
