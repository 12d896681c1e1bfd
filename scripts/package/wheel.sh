#!/usr/bin/env bash
# Packs the built binary for TARGET into the wheel `labkeeper-node`.
# Usage: wheel.sh MANUAL DIRECTORY
set -euo pipefail
manual=$(realpath -e "$1")
out=$(realpath -m "$2")
cd "$(dirname "$0")/../.."
. scripts/package/target.sh

python3 scripts/package/sbom.py "$($EMULATOR "$PROGRAM" --version | cut -d' ' -f2)" >"$PROGRAM.cdx.json"
python3 scripts/package/node_wheel.py "$PROGRAM" "$PROGRAM.cdx.json" "$manual" "$out"
