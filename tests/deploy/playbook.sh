#!/usr/bin/env bash
# Runs the Ansible playbook against three hosts with real systemd: the first day, a repetition, a reinstalled host, and an interrupted
# upgrade. Needs root.
# Usage: playbook.sh DEB OLD_PROGRAM
set -euo pipefail
deb=$(realpath -e "$1")
old_program=$(realpath -e "$2")
script=$(realpath "$0")
cd "$(dirname "$0")/../.."
. tests/deploy/hosts.sh

if [ -z "${HOSTS:-}" ]; then
    prepare_clean_host
    HOSTS=$(mktemp -d) exec unshare --net --mount "$script" "$deb" "$old_program"
fi

names=(lab-a lab-b lab-c)
clean_up() {
    for name in "${names[@]}"; do shut_down "$name"; done
    rm -rf --one-file-system "$HOSTS"
}
trap clean_up EXIT

start_network
printf '%s\n' '[labkeeper]' "${names[@]}" >"$HOSTS/inventory"
export ANSIBLE_SSH_ARGS="-F $HOSTS/ssh_config" ANSIBLE_PIPELINING=1 LC_ALL=C.UTF-8
play() {
    ansible-playbook -i "$HOSTS/inventory" deploy/ansible/site.yml -e labkeeper_deb="$deb" "$@" </dev/null 2>&1 | tee "$HOSTS/log"
}
step() { echo "--- $1"; }
# Prints a field of a node's status, given as a Python expression.
status_field() { on "$1" labkeeper cluster status --json | python3 -c "import json, sys; status = json.load(sys.stdin); print($2)"; }
expect_one_site() {
    for name in "${names[@]}"; do
        [ "$(status_field "$name" 'status["site"]["id"], len(status["nodes"])')" = "$site 3" ]
        on "$name" labkeeper health
    done
}

step "Without an answer from every host, no site is initialized"
install_host lab-a
install_host lab-b
if play -e labkeeper_admin=ann; then exit 1; fi
grep -q LAB4009 "$HOSTS/log"

step "The first day"
install_host lab-c
play -e labkeeper_admin=ann
site=$(status_field lab-a 'status["site"]["id"]')
expect_one_site

step "A repetition changes nothing"
play -e labkeeper_admin=ann
[ "$(grep -c ' changed=0 ' "$HOSTS/log")" = 3 ]

step "A reinstalled first host initializes no second site, and the printed command replaces its node"
install_host lab-a
if play -e labkeeper_admin=ann; then exit 1; fi
replace=$(grep -oP -m 1 'labkeeper cluster replace [^`]+' "$HOSTS/log" | head -1)
on lab-a "$replace"
play -e labkeeper_admin=ann
expect_one_site

step "A site of the previous release"
dpkg-deb --raw-extract "$deb" "$HOSTS/old"
install "$old_program" "$HOSTS/old/usr/bin/labkeeper"
sed -i "s/^Version: .*/Version: $("$old_program" --version | cut -d' ' -f2)/" "$HOSTS/old/DEBIAN/control"
dpkg-deb -Znone --build "$HOSTS/old" "$HOSTS/old.deb" >/dev/null
join='labkeeper setup --found --admin ann'
for name in "${names[@]}"; do
    install_host "$name"
    cp "$HOSTS/old.deb" "$HOSTS/$name/srv"
    on "$name" apt-get install -y --no-install-recommends /srv/old.deb
    join=$(on "$name" "$join --name $name --address ${ADDRESS[$name]} --reach '*'" | tail -1)
done

step "An upgrade that was interrupted after one installation restarts every node"
cp "$deb" "$HOSTS/lab-b/srv/new.deb"
on lab-b apt-get install -y --no-install-recommends /srv/new.deb
play
site=$(status_field lab-a 'status["site"]["id"]')
expect_one_site
for name in "${names[@]}"; do
    on "$name" 'cmp "/proc/$(systemctl show --value --property MainPID labkeeper)/exe" /usr/bin/labkeeper'
done
on lab-a labkeeper cluster level raise --yes
echo passed
