#!/usr/bin/env bash
# Prints the directory for the tests' temporary files: TMPDIR if it is set, else /dev/shm if that is suitable, else /tmp.
# /dev/shm must allow programs and have 6 GiB free: a node warns below 4 GiB, and the tests that run at once use up to 2 GiB.
free_gib=$(df --output=avail --block-size=1G /dev/shm 2>/dev/null | tail -n 1)
if [ -z "${TMPDIR:-}" ] && [ -w /dev/shm ] && ((free_gib >= 6)) && ! grep -q ' /dev/shm .*noexec' /proc/mounts; then
    echo /dev/shm
else
    echo "${TMPDIR:-/tmp}"
fi
