#!/usr/bin/env bash
# Installs the missing dependencies of the browser tests: Debian's Chromium (apt needs root) and the npm packages.
# The test of the gRPC guide uses those packages too.
# It is idempotent.
set -euo pipefail
cd "$(dirname "$0")"

if [ -n "${LABKEEPER_CHROMIUM:-}" ] && ! command -v "$LABKEEPER_CHROMIUM" >/dev/null; then
  echo "LABKEEPER_CHROMIUM is $LABKEEPER_CHROMIUM, which is not a program. Correct it, or unset it." >&2
  exit 1
fi

# Without Chromium, the browser tests report that they are skipped.
if ! ./chromium.sh --version 2>/dev/null && ! ../../scripts/install-packages.sh chromium; then
  echo "The browser tests need Chromium. Install it, or set LABKEEPER_CHROMIUM to its path."
fi

# npm writes the hidden lock file last, so an interrupted installation is repeated.
if [[ ! -e node_modules/.package-lock.json || package-lock.json -nt node_modules/.package-lock.json ]]; then
  npm ci --no-audit --no-fund
fi
