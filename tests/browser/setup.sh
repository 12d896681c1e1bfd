#!/usr/bin/env bash
# Installs the missing dependencies of the browser tests: Debian's Chromium (apt needs root) and the npm packages.
# It is idempotent.
set -euo pipefail
cd "$(dirname "$0")"

if ! command -v chromium >/dev/null; then
  apt-get update
  DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends chromium
fi
chromium --version

# npm writes the hidden lock file last, so an interrupted installation is repeated.
if [[ ! -e node_modules/.package-lock.json || package-lock.json -nt node_modules/.package-lock.json ]]; then
  npm ci --no-audit --no-fund
fi
