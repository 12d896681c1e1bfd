#!/usr/bin/env bash
# Installs the third-party peers of tests/interop into target/interop. With `full`, it adds those that only `make interop` uses.
# Usage: scripts/setup-interop.sh [full]
set -euo pipefail
cd "$(dirname "$0")/.."

peers=target/interop
scripts/setup-python.sh $peers/venv tests/interop/requirements.txt
[ "${1:-}" = full ] || exit 0

$peers/venv/bin/pip install --quiet --disable-pip-version-check -r tests/interop/requirements.txt -r tests/interop/requirements-full.txt
# The test of the TANGO example deploys it without a network.
[ -d $peers/wheels ] || $peers/venv/bin/pip download --quiet --disable-pip-version-check -c tests/interop/requirements-full.txt -d $peers/wheels pytango
[ -d $peers/node_modules/node-opcua ] || npm install --prefix $peers --no-save --no-audit --no-fund node-opcua@2.182
if [ ! -d $peers/epics ]; then
    if ! command -v micromamba >/dev/null; then
        echo "EPICS base comes from conda-forge; install micromamba (https://mamba.readthedocs.io), and run this again" >&2
        exit 1
    fi
    micromamba create --yes --quiet --prefix "$PWD/$peers/epics" --channel conda-forge epics-base=7.0.9
fi
