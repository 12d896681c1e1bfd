#!/usr/bin/env bash
# Tests the .deb in a clean Debian 12 container with its own systemd and no network: install, run the demo, set up, control a device
# through a gate, upgrade, restore, test the units, remove and purge. Needs root.
# Usage: deb.sh DEB
set -euo pipefail
deb=$(realpath "$1")
cd "$(dirname "$0")/../.."

clean=target/debian-12
if [ ! -d $clean ]; then
    debootstrap --variant=minbase --include=systemd,dbus bookworm $clean.new >/dev/null
    mv $clean.new $clean
fi
root=$(mktemp -d)
cp -a $clean/. "$root"
cp "$deb" "$root/srv/labkeeper.deb"
cp -r tests/procedures deploy/demo/site.toml docs/guides/disks.md tests/deploy/{deb-inside,manual,units}.sh "$root/srv"
cp --parents README.md tests/deploy/demo.sh "$root/srv"
# The container runs the script as its only job, and shuts down with the script's exit status.
cat >"$root/etc/systemd/system/try.service" <<END
[Unit]
Wants=multi-user.target
After=multi-user.target
SuccessAction=exit
FailureAction=exit
[Service]
User=root
ExecStart=/bin/bash /srv/deb-inside.sh
StandardOutput=file:/srv/log
RuntimeMaxSec=600
END
trap 'cat "$root/srv/log"; rm -rf --one-file-system "$root"' EXIT
systemd-nspawn --quiet --register=no --keep-unit --private-network --console=passive --directory "$root" --boot -- --unit=try.service --show-status=no
[ "$(tail -1 "$root/srv/log")" = passed ]
