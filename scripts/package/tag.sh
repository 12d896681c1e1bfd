#!/usr/bin/env bash
# Tags a release. The tag points to an extra commit that contains the built web UI, so `cargo install --git` of the tag needs no npm.
# No file or branch changes.
# Usage: tag.sh v0.6.0
set -euo pipefail
cd "$(dirname "$0")/../.."
git diff --quiet HEAD || { echo "commit your changes first: the built web UI would include them" >&2; exit 1; }
make ui
GIT_INDEX_FILE=$(mktemp -u)
export GIT_INDEX_FILE
trap 'rm -f "$GIT_INDEX_FILE"' EXIT
git read-tree HEAD
git add --force ui/dist
git tag "$1" "$(git commit-tree "$(git write-tree)" -p HEAD -m "Add the built web UI for $1")"
