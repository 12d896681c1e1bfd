#!/usr/bin/env bash
# Runs a cargo command, and fails if it prints a warning. Cargo replays the warnings of workspace crates without recompiling them, so
# this is fast after a build.
# Usage: scripts/no-warnings.sh CARGO [ARG...]
set -uo pipefail

output=$(CARGO_TERM_COLOR=never "$@" 2>&1)
status=$?
if [ "$status" -ne 0 ] || grep -q '^warning' <<<"$output"; then
    printf '%s\n' "$output"
    exit $((status > 0 ? status : 1))
fi
