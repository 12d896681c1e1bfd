#!/usr/bin/env bash
# Makes the packages of this commit once more, from nothing and in another folder, and compares their sums with those in target/package.
set -euo pipefail
cd "$(dirname "$0")/../.."
other=$(mktemp -d)
git clone -q . "$other"
make -C "$other" package
diff target/package/SHA256SUMS "$other/target/package/SHA256SUMS" || { echo "the others are left in $other" >&2; exit 1; }
rm -rf "$other"
