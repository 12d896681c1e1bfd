#!/usr/bin/env bash
# Creates a virtual environment, by default tests/.venv with the packages of tests/python/requirements.txt.
# Does nothing if they are already installed.
# Usage: scripts/setup-python.sh [DIRECTORY REQUIREMENTS]
set -euo pipefail
cd "$(dirname "$0")/.."

venv=${1:-tests/.venv}
requirements=${2:-tests/python/requirements.txt}
installed=$venv/requirements.txt
cmp -s "$requirements" "$installed" && exit 0

rm -rf "$venv"
# Debian's python3 comes without ensurepip.
python3 -c 'import ensurepip' 2>/dev/null || scripts/install-packages.sh python3-venv
python3 -m venv "$venv"
"$venv/bin/pip" install --quiet --disable-pip-version-check -r "$requirements"
cp "$requirements" "$installed"
