#!/usr/bin/env bash
# Installs EPICS (p4p, softIOC) and pymodbus into benches/.venv, for `make bench` and `make measure-bench`.
# Does nothing if they are already installed.
set -euo pipefail
cd "$(dirname "$0")/.."

requirements=benches/python/requirements.txt
installed=benches/.venv/requirements.txt
cmp -s "$requirements" "$installed" && exit 0

# This also installs python3-venv if it is missing.
scripts/setup-python.sh
rm -rf benches/.venv
python3 -m venv benches/.venv
benches/.venv/bin/pip install --quiet --disable-pip-version-check -r "$requirements"
cp "$requirements" "$installed"
