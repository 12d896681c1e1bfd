#!/usr/bin/env bash
# Installs Debian packages without starting their servers. Fails with a hint without root or apt.
# Usage: scripts/install-packages.sh PACKAGE...
set -euo pipefail

if ! command -v apt-get >/dev/null; then
    echo "Missing: $*. These are Debian's names; install your system's packages for them." >&2
    exit 1
fi
if [ "$(id -u)" -ne 0 ]; then
    echo "Missing: $*. To install: sudo apt-get install $*" >&2
    exit 1
fi

temporary_files=()
trap 'rm -f "${temporary_files[@]}"' EXIT

# The tests start their own servers. An existing policy belongs to the administrator, and stays.
policy=/usr/sbin/policy-rc.d
if [ ! -e $policy ] && [ ! -L $policy ]; then
    temporary_files+=("$policy")
    printf '#!/bin/sh\nexit 101\n' >$policy
    chmod +x $policy
fi

# PostgreSQL's package would create a cluster, which starts at the next boot.
if [[ " $* " == *" postgresql "* ]]; then
    setting=/etc/postgresql-common/createcluster.d/labkeeper-tests.conf
    temporary_files+=("$setting")
    mkdir -p "$(dirname $setting)"
    echo "create_main_cluster = false" >$setting
fi

new_packages=()
for package in "$@"; do
    dpkg --status "$package" >/dev/null 2>&1 || new_packages+=("$package")
done

apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@"

# Debian would start a new server at the next boot.
for package in "${new_packages[@]}"; do
    if systemctl is-enabled --quiet "$package.service" 2>/dev/null; then
        systemctl disable --quiet "$package.service"
    fi
done
