#!/usr/bin/env bash
# Runs one command as a named step. Prints its name at the start, and its result, duration and processor time at the end.
# Usage: scripts/step.sh NAME COMMAND [ARG...]
set -uo pipefail

name=$1
shift
printf '\n==> %s\n    %s\n' "$name" "$*"
TIMEFORMAT='%1R s (processor: %0U s user, %0S s system)'
{ took=$({ time "$@" </dev/null >&3 2>&4 3>&- 4>&-; } 2>&1); } 3>&1 4>&2
status=$?
if [ "$status" -eq 0 ]; then
    printf '==> %s: ok, %s\n' "$name" "$took"
else
    printf '==> %s: FAILED with exit code %s after %s\n' "$name" "$status" "$took"
fi
exit "$status"
