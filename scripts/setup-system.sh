#!/usr/bin/env bash
# Installs the missing system packages of `make test-all`. With `quick`, it installs only those of
# `make test`, and continues without them if it cannot. Their tests are then skipped.
# Usage: scripts/setup-system.sh [quick]
set -euo pipefail
cd "$(dirname "$0")/.."
PATH=$PATH:/usr/sbin:/sbin

missing=()

need_program() { # PROGRAM PACKAGE
    command -v "$1" >/dev/null || missing+=("$2")
}

need_library() { # FILE PACKAGE
    [[ $(ldconfig -p) == *"$1"* ]] || missing+=("$2")
}

install_missing() {
    [ ${#missing[@]} -eq 0 ] || scripts/install-packages.sh "${missing[@]}"
}

need_program mkfs.ext4 e2fsprogs # disks for the power-cut and hung-disk tests
need_program nft nftables        # firewalls inside the tests' own network namespaces
need_program ss iproute2         # the links of those namespaces
need_program xz xz-utils         # unpacks the data of released versions
need_program mosquitto mosquitto # an MQTT broker and its clients
need_program mosquitto_sub mosquitto-clients

if [ "${1:-}" = quick ]; then
    install_missing || echo "The tests that need these packages will be skipped."
    exit 0
fi

need_program openssl openssl # certificates for the OPC UA servers

# History sinks. Debian keeps PostgreSQL's programs outside the PATH.
need_program nats-server nats-server
compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || need_program postgres postgresql

# Qt needs these even without a display.
need_library libEGL.so.1 libegl1
need_library libGL.so.1 libgl1
need_library libxkbcommon.so.0 libxkbcommon0
need_library libdbus-1.so.3 libdbus-1-3
need_library libfontconfig.so.1 libfontconfig1
need_library libglib-2.0.so.0 libglib2.0-0

install_missing
