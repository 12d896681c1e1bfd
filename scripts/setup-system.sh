#!/usr/bin/env bash
# Installs the system packages that the tests use, if they are missing.
#   setpriv    (util-linux)  kills a test's processes when the test itself is killed
#   mkfs.ext4  (e2fsprogs)   disks for the power-cut and hung-disk tests
#   nft        (nftables)    firewalls inside the tests' own network namespaces
#   ip, tc, ss (iproute2)    the links of those namespaces
#   xz         (xz-utils)    unpacks the data of released versions
#   postgres   (postgresql)  a history sink
#   nats-server              a history sink
#   mosquitto                an MQTT broker and its clients
#   openssl                  certificates for the OPC UA servers
#   python3-venv             the virtual environments of the Python tests
#   libegl1 and others       libraries that Qt needs, even without a display
# tests/browser/setup.sh installs Chromium for the browser tests.
set -euo pipefail
cd "$(dirname "$0")/.."

missing=()
command -v setpriv >/dev/null || missing+=(util-linux)
PATH=$PATH:/usr/sbin:/sbin command -v mkfs.ext4 >/dev/null || missing+=(e2fsprogs)
PATH=$PATH:/usr/sbin:/sbin command -v nft >/dev/null || missing+=(nftables)
python3 -c 'import ensurepip' 2>/dev/null || missing+=(python3-venv)
command -v openssl >/dev/null || missing+=(openssl)
command -v ss >/dev/null || missing+=(iproute2)
command -v xz >/dev/null || missing+=(xz-utils)
compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || missing+=(postgresql)
PATH=$PATH:/usr/sbin command -v nats-server >/dev/null || missing+=(nats-server)
PATH=$PATH:/usr/sbin command -v mosquitto >/dev/null || missing+=(mosquitto)
command -v mosquitto_sub >/dev/null || missing+=(mosquitto-clients)
libraries=$(PATH=$PATH:/usr/sbin:/sbin ldconfig -p)
for pair in libEGL.so.1:libegl1 libGL.so.1:libgl1 libxkbcommon.so.0:libxkbcommon0 libdbus-1.so.3:libdbus-1-3 libfontconfig.so.1:libfontconfig1 \
    libglib-2.0.so.0:libglib2.0-0; do
    [[ $libraries == *"${pair%:*}"* ]] || missing+=("${pair#*:}")
done
if [ ${#missing[@]} -gt 0 ]; then
    if [ "$(id -u)" -ne 0 ]; then
        echo "missing: ${missing[*]}; install them (apt-get install ${missing[*]}) or run as root" >&2
        exit 1
    fi
    apt-get update -qq
    # The tests start their own servers, so the packages must not start any.
    if [ ! -e /usr/sbin/policy-rc.d ] && [ ! -L /usr/sbin/policy-rc.d ]; then
        trap 'rm -f /usr/sbin/policy-rc.d' EXIT
        printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
        chmod +x /usr/sbin/policy-rc.d
    fi
    mkdir -p /etc/postgresql-common/createcluster.d
    echo "create_main_cluster = false" >/etc/postgresql-common/createcluster.d/labkeeper-tests.conf
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"
fi
