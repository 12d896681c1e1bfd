#!/usr/bin/env bash
# Runs a Python command in a network namespace of its own, because EPICS and SECoP peers broadcast, and the conformance tests build a
# network. The namespace starts with only loopback.
# Usage: scripts/interop.sh ARGUMENTS_OF_PYTHON...
set -euo pipefail
cd "$(dirname "$0")/.."

peers=$PWD/target/interop
export PATH=$peers/epics/epics/bin/linux-$(uname -m):$peers/venv/bin:$PATH:/usr/sbin:/sbin
export NODE_PATH=$peers/node_modules QT_API=pyside6 QT_QPA_PLATFORM=offscreen
export EPICS_CA_ADDR_LIST=127.255.255.255 EPICS_PVA_ADDR_LIST=127.255.255.255 EPICS_CA_AUTO_ADDR_LIST=NO EPICS_PVA_AUTO_ADDR_LIST=NO
export PYTHONPATH=$PWD/tests/interop:$PWD/python/src:$PWD/python/tests

# The process namespace ends all peers when the command ends.
unshare=(unshare --net --pid --fork --kill-child --mount-proc)
[ "$(id -u)" -eq 0 ] || unshare+=(--map-root-user)
if ! "${unshare[@]}" true 2>/dev/null; then
    echo "SKIPPED (unsupported) the interoperability and conformance tests: this machine allows no network namespace"
    exit 0
fi
exec "${unshare[@]}" sh -c 'ip link set lo up && python "$@"; exit $?' sh "$@"
