#!/usr/bin/env bash
# Installs Debian packages that `make test-all` does not need: the systems that the benchmarks compare with, and tools for the package tests.
# Usage: setup-server.sh PROGRAM PACKAGE [PROGRAM PACKAGE ...]
set -euo pipefail

[ $# -le 2 ] || "$0" "${@:3}"
command -v "$1" >/dev/null || "$(dirname "$0")/install-packages.sh" "$2"
