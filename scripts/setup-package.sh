#!/usr/bin/env bash
# python/.venv: what the Python package is built, checked and tested with, and the package itself, editable, with fresh descriptors.
set -euo pipefail
cd "$(dirname "$0")/.."

scripts/setup-python.sh python/.venv python/requirements.txt
python/.venv/bin/pip install --quiet --disable-pip-version-check --no-build-isolation --no-deps --editable python
