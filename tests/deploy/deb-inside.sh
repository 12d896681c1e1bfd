#!/usr/bin/env bash
# The test that deb.sh runs inside the clean container.
set -euxo pipefail
trap 'journalctl -u "labkeeper*" -n 30 --no-pager' ERR
cd /srv
unit_property() { systemctl show --value --property "$1" labkeeper; }
tag=cryo/chiller-1/temperature_setpoint

apt-get install -y --no-install-recommends ./labkeeper.deb
[ "$(unit_property UnitFileState) $(unit_property ActiveState)" = "enabled inactive" ]
[ "$(stat -c '%U:%G %a' /etc/labkeeper)" = "root:labkeeper 750" ]
./manual.sh /usr/share/doc/labkeeper/html
labkeeper doctor
IN_CONTAINER=1 tests/deploy/demo.sh /usr/bin

labkeeper setup --name lab-a --address 127.0.0.1 --reach '*' --found --admin ann
systemd-run labkeeper sim --site /srv/site.toml
printf 'LISTEN=127.0.0.1:7502\nDEVICE=127.0.0.1:7700\n' >/etc/labkeeper/gate-chiller-1.env
systemctl enable --now labkeeper-gate@chiller-1
sed '/^\[devices.chiller-1\]/a fence = { gate = "127.0.0.1:7502" }' site.toml >gated.toml
labkeeper site apply gated.toml --yes
labkeeper set $tag 12.5 --wait verified --timeout 60s
labkeeper doctor
first_pid=$(unit_property MainPID)
[ "$(stat -c %U "/proc/$first_pid")" = labkeeper ]
labkeeper support support.txt
grep -c '"level":"INFO"' support.txt
grep '^labkeeper_ready 1' support.txt

apt-get install -y --reinstall --no-install-recommends ./labkeeper.deb
[ "$(readlink "/proc/$first_pid/exe")" != /usr/bin/labkeeper ]
[ "$(unit_property MainPID)" = "$first_pid" ]
labkeeper restart
[ "$(readlink "/proc/$(unit_property MainPID)/exe")" = /usr/bin/labkeeper ]
labkeeper set $tag 13.5 --wait verified --timeout 60s

# The manual's restore procedure. Other tests run it with stubs for systemctl, runuser and chown.
bash -ex procedures/backup.sh >/dev/null
bash -ex procedures/restore.sh
export LABKEEPER_ENDPOINTS=/var/lib/labkeeper/admin.sock
timeout 60 sh -c "until labkeeper get 'cryo/**' --json >read && ! grep -q '\"bad' read; do sleep 0.2; done"
labkeeper cluster confirm 'cryo/**' --adopt --yes
labkeeper set $tag 14.5 --wait verified --timeout 60s

./units.sh $tag

apt-get remove -y labkeeper
[ "$(systemctl is-active labkeeper-gate@chiller-1)" = inactive ]
[ "$(unit_property ActiveState) $(unit_property Result)" = "inactive success" ]
[ -e /etc/labkeeper/node.toml ]
rm /etc/labkeeper/gate-chiller-1.env
apt-get purge -y labkeeper | grep "/var/lib/labkeeper is left"
[ ! -e /etc/labkeeper ]
[ ! -e /usr/share/doc/labkeeper ]
[ -e /var/lib/labkeeper/identity ]
echo passed
