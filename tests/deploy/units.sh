#!/usr/bin/env bash
# Tests the units and docs/guides/disks.md under systemd. deb-inside.sh runs it in its container, beside a running node and gate.
# Usage: units.sh TAG
set -euxo pipefail
tag=$1
config=/etc/labkeeper/node.toml
units=/run/systemd/system

# It moves the node's data, so it must never run on a real host.
[ "$(systemd-detect-virt --container)" = systemd-nspawn ]

property() { systemctl show --value --property "$2" "$1"; }
eventually() { timeout 60 bash -c "until $1; do sleep 0.2; done"; }
set_and_verify() { labkeeper set "$tag" "$1" --wait verified --timeout 60s; }

# systemd only warns about an unknown key or a bad value, so any output is a failure.
units_are_valid() {
    local warnings
    warnings=$(systemd-analyze verify --man=no labkeeper.service labkeeper-drivers.socket labkeeper-{drivers,gate,serial-gate}@test.service 2>&1)
    [ -z "$warnings" ]
}

node_starts_without_its_backup_share() {
    mkdir /mnt/backup
    printf '\n[backup]\ndir = "/mnt/backup/labkeeper"\nevery = "2s"\n' >>$config
    systemctl restart labkeeper
    set_and_verify 15
    eventually 'labkeeper alarms | grep system/backup/lab-a'

    # The share returns while the node runs.
    mount -t tmpfs -o mode=755 share /mnt/backup
    install -d -o labkeeper /mnt/backup/labkeeper
    eventually 'ls /mnt/backup/labkeeper/*.lkb'

    # A share that is already mounted at the start is writable too.
    systemctl stop labkeeper
    rm /mnt/backup/labkeeper/*.lkb
    systemctl start labkeeper
    eventually 'ls /mnt/backup/labkeeper/*.lkb'
}

# A container has no block devices. The disk is a bind mount that waits for a file.
node_waits_for_its_data_disk() {
    local dir=$1 mount
    mount=$(systemd-escape --path --suffix=mount "$dir")

    systemctl stop labkeeper
    mv /var/lib/labkeeper /srv/disk
    install -d -o labkeeper "$dir"
    sed -i "s|^data_dir = .*|data_dir = \"$dir\"|" $config
    cat >$units/late-disk.service <<END
[Unit]
DefaultDependencies=no
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'until [ -e /run/disk-is-ready ]; do sleep 0.2; done'
END
    cat >"$units/$mount" <<END
[Unit]
Requires=late-disk.service
After=late-disk.service
[Mount]
What=/srv/disk
Where=$dir
Options=bind,nofail
END
    systemctl daemon-reload

    systemctl start --no-block labkeeper
    eventually 'systemctl is-active late-disk | grep activating'
    [ "$(property labkeeper ActiveState)" = inactive ]

    touch /run/disk-is-ready
    eventually 'systemctl is-active labkeeper'
    LABKEEPER_ENDPOINTS=$dir/admin.sock set_and_verify 16

    systemctl stop labkeeper "$mount" late-disk
    rm "$units/$mount" /run/disk-is-ready
    # This fails if the node has written to the bare mount point.
    rmdir "$dir"
    mv -T /srv/disk /var/lib/labkeeper
}

watchdog_replaces_a_frozen_node() {
    local frozen
    frozen=$(property labkeeper MainPID)
    [ "$frozen" -gt 0 ]

    kill -STOP "$frozen"
    eventually "[ ! -e /proc/$frozen ] && labkeeper health"
    set_and_verify 17
}

# The container has no Python. A connection that sends nothing keeps a driver's unit running.
drivers_and_gates_stop_after_the_node() {
    local driver unit node_stopped gate=labkeeper-gate@chiller-1.service

    systemctl start labkeeper-drivers.socket
    systemd-run --uid=labkeeper perl -MIO::Socket::UNIX -e 'sleep 60 for IO::Socket::UNIX->new("/run/labkeeper-drivers.sock")'
    eventually 'systemctl is-active "labkeeper-drivers@*"'
    driver=$(systemctl list-units --plain --no-legend --state=active 'labkeeper-drivers@*' | cut -d ' ' -f 1)

    # This unit stops all three in one transaction, as a shutdown does. Its references keep their times from being discarded.
    cat >$units/stop-all.target <<END
[Unit]
Conflicts=labkeeper.service $driver $gate
After=labkeeper.service $driver $gate
END
    systemctl daemon-reload
    systemctl start stop-all.target

    [ "$(property labkeeper Result)" = success ]
    node_stopped=$(property labkeeper InactiveEnterTimestampMonotonic)
    for unit in "$driver" $gate; do
        [ "$(property "$unit" ActiveExitTimestampMonotonic)" -ge "$node_stopped" ]
    done

    systemctl stop stop-all.target
    systemctl start $gate labkeeper
}

cp $config /srv/node.toml.original
units_are_valid
node_starts_without_its_backup_share
node_waits_for_its_data_disk /var/lib/labkeeper

# Another directory needs the guide's drop-in.
mkdir $units/labkeeper.service.d
sed -n '/^```ini$/,/^```$/{/^```/!p}' /srv/disks.md >$units/labkeeper.service.d/disk.conf
node_waits_for_its_data_disk /srv/labkeeper

rm -r $units/labkeeper.service.d
cp /srv/node.toml.original $config
systemctl daemon-reload
systemctl start labkeeper

watchdog_replaces_a_frozen_node
drivers_and_gates_stop_after_the_node
