# shellcheck shell=bash
# Debian 12 hosts with their own systemd and sshd, on one bridge. Include this file as root, in a network and mount namespace of its
# own. The hosts' files are in $HOSTS.

CLEAN_HOST=${CLEAN_HOST:-$PWD/target/debian-12-hosts}
declare -A ADDRESS=([lab-a]=10.1.0.5 [lab-b]=10.1.0.6 [lab-c]=10.1.0.7)

# Runs outside the namespace, because it downloads.
prepare_clean_host() {
    [ ! -d "$CLEAN_HOST" ] || return 0
    debootstrap --variant=minbase --include=systemd,dbus,iproute2,openssh-server,sudo,python3,python3-apt bookworm "$CLEAN_HOST.new" >/dev/null
    mv "$CLEAN_HOST.new" "$CLEAN_HOST"
}

start_network() {
    ip link set lo up
    ip link add lab up type bridge
    ip address add 10.1.0.1/24 dev lab
    mkdir -p /run/netns
    mount -t tmpfs tmpfs /run/netns

    ssh-keygen -q -t ed25519 -N '' -f "$HOSTS/key"
    printf 'User root\nIdentityFile %s\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel error\nConnectTimeout 3\n' \
        "$HOSTS/key" >"$HOSTS/ssh_config"

    local name
    for name in "${!ADDRESS[@]}"; do
        printf 'Host %s\nHostName %s\n' "$name" "${ADDRESS[$name]}" >>"$HOSTS/ssh_config"
        ip netns add "$name"
        ip link add "$name" master lab up type veth peer eth0 netns "$name"
        ip -n "$name" address add "${ADDRESS[$name]}/24" dev eth0
        ip -n "$name" link set eth0 up
        ip -n "$name" link set lo up
        ip -n "$name" route add default via 10.1.0.1
    done
}

on() { ssh -F "$HOSTS/ssh_config" "$@"; }

# Each systemd needs a control group of its own. This prints the folders of one below the caller's, in both versions of the hierarchy.
control_groups() {
    local mount
    for mount in $(findmnt --noheadings --output TARGET --types cgroup2); do
        echo "$mount$(sed -n 's/^0:://p' /proc/self/cgroup)/labkeeper-$1"
    done
    for mount in $(findmnt --noheadings --output TARGET --types cgroup --options name=systemd); do
        echo "$mount$(sed -n 's/.*:name=systemd://p' /proc/self/cgroup)/labkeeper-$1"
    done
}

boot() {
    (
        for group in $(control_groups "$1"); do
            mkdir -p "$group"
            echo $BASHPID >"$group/cgroup.procs"
        done
        exec systemd-nspawn --quiet --register=no --keep-unit --network-namespace-path "/run/netns/$1" --console=passive \
            --directory "$HOSTS/$1" --boot -- --show-status=no
    ) &
    echo $! >"$HOSTS/$1.pid"

    local deadline=$((SECONDS + 60))
    until on "$1" true 2>/dev/null; do
        [ $SECONDS -lt $deadline ] || return 1
        sleep 0.2
    done
}

shut_down() {
    [ -e "$HOSTS/$1.pid" ] || return 0
    local pid
    pid=$(<"$HOSTS/$1.pid")
    rm "$HOSTS/$1.pid"
    kill "$pid"
    while [ -e "/proc/$pid/exe" ]; do sleep 0.2; done
    for group in $(control_groups "$1"); do find "$group" -type d -delete; done
}

# Boots a host with an empty disk, in place of any that has its name.
install_host() {
    shut_down "$1"
    rm -rf --one-file-system "${HOSTS:?}/$1"
    cp -a "$CLEAN_HOST" "$HOSTS/$1"
    echo "$1" >"$HOSTS/$1/etc/hostname"
    printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$1" >"$HOSTS/$1/etc/hosts"
    : >"$HOSTS/$1/etc/machine-id"
    env -C "$HOSTS/$1" install -D -m 600 "$HOSTS/key.pub" root/.ssh/authorized_keys
    boot "$1"
}
