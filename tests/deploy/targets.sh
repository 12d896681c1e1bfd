#!/usr/bin/env bash
# Runs a command with a script for each packaged program in $LABKEEPER_TARGETS. The script starts the program on a real glibc 2.28, under
# qemu if it is for another processor.
# Usage: targets.sh COMMAND [ARG...]
set -euo pipefail
cd "$(dirname "$0")/../.."
export LABKEEPER_TARGETS=$PWD/target/glibc

for TARGET in x86_64 aarch64; do
    . scripts/package/target.sh
    prefix=$LABKEEPER_TARGETS/$MACHINE-files
    [ -d "$prefix" ] || micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "sysroot_linux-${MACHINE#x86_}=$GLIBC"
    libraries=$prefix/$MACHINE-conda-linux-gnu/sysroot/lib64
    start="${EMULATOR%% *} $libraries/ld-$GLIBC.so --inhibit-cache --library-path $libraries"
    if $start --list "$PROGRAM" | grep -F '=> /' | grep -vF "$libraries"; then
        echo "the program for $MACHINE uses these libraries of this machine" >&2
        exit 1
    fi
    printf '#!/bin/sh\nexec %s %s "$@"\n' "$start" "$PWD/$PROGRAM" | install /dev/stdin "$LABKEEPER_TARGETS/$MACHINE"
done
exec "$@"
