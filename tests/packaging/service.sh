#!/usr/bin/env bash
# Installs the package in a minimal Debian, starts that with systemd-nspawn in a private network, and uses the service.
# shellcheck source=../lib/platform-lib.sh
. "$(dirname "$0")/../lib/platform-lib.sh"
need debootstrap systemd-nspawn pgrep
tree=$tmp/tree container=''
# The machine itself need not run systemd.
nspawn=(systemd-nspawn --quiet --directory "$tree" --machine "flotilla-$$" --private-network --register=no --keep-unit
    --link-journal=no --console=read-only)
init() { pgrep --parent "$container" --exact systemd; }
inside() { nsenter --all --target "$(init)" env -i PATH=/usr/sbin:/usr/bin timeout 120 "$@"; }
property() { inside systemctl show flotilla --property "$1"; }

boot() {
    "${nspawn[@]}" --boot >"$tmp/console" 2>&1 &
    container=$!
    until_does inside systemctl is-active multi-user.target
    ((failures == 0)) || die "$(tail "$tmp/console")"
}

shut_down() {
    [ -z "$container" ] || { kill "$container" && wait "$container"; }
    container=''
}
clean_up() { shut_down; }

has_the_data() {
    until_says SubState=running property SubState
    run 0 inside flotilla -e 127.0.0.1:7700 kv get greeting
    is hello
}

case_of 'installation'
tree_new "$suite" "$tree"
can "${nspawn[@]}" true
cp "$packages"/flotilla_*.deb "$tree/flotilla.deb"
run 0 tree_run "$tree" apt-get update
run 0 tree_run "$tree" apt-get install -y --no-install-recommends systemd /flotilla.deb
boot

case_of 'the node serves when the start has ended'
run 0 inside runuser -u flotilla -- flotilla init --config /etc/flotilla/node.lua
run 0 inside systemctl enable --now flotilla
run 0 inside flotilla -e 127.0.0.1:7700 kv put greeting hello

case_of 'it reports to the watchdog'
before=$(property WatchdogTimestampMonotonic)
has_reported() { [ "$(property WatchdogTimestampMonotonic)" != "$before" ]; }
until_does has_reported

case_of 'a reload keeps the process'
before=$(property MainPID)
run 0 inside systemctl reload flotilla
has_the_data
run 0 property MainPID
is "$before"

case_of 'it starts again after kill -9'
run 0 inside systemctl kill --kill-whom=main --signal KILL flotilla
until_says NRestarts=1 property NRestarts
has_the_data

case_of 'an upgrade restarts it'
before=$(property MainPID)
run 0 inside dpkg -i /flotilla.deb
run 0 test "$(property MainPID)" != "$before"
has_the_data

case_of 'it starts with the machine'
shut_down
boot
has_the_data

case_of 'the service and the timer make backups'
run 0 inside flotilla backup init /mnt/backups --keys /root
printf '%s\n' REPOSITORY=/mnt/backups 'OPTIONS=--keep 14d --keep-monthly 6' FLOTILLA_ENDPOINT=127.0.0.1:7700 \
    >"$tree/etc/flotilla/backup.env"
run 0 inside chmod 600 /etc/flotilla/backup.env
run 0 inside cp /root/backup.key /etc/flotilla/
run 0 inside chown -R flotilla /mnt/backups
run 0 inside systemctl start flotilla-backup
run 0 inside journalctl -u flotilla-backup && says 'is verified'
# The timer makes up for a run that it has missed.
mkdir "$tree/etc/systemd/system/flotilla-backup.timer.d"
printf '[Timer]\nRandomizedDelaySec=0\n' >"$tree/etc/systemd/system/flotilla-backup.timer.d/override.conf"
run 0 inside touch -d '-7 hours' /var/lib/systemd/timers/stamp-flotilla-backup.timer
run 0 inside systemctl enable --now flotilla-backup.timer
until_says 00000002- inside flotilla -e 127.0.0.1:7700 backup status
run 0 inside flotilla backup verify /mnt/backups --key /root/restore.key && errs '2 backups are whole'

case_of 'the follower runs until it is stopped'
run 0 inside systemctl start flotilla-follow
until_says changes_time inside flotilla -e 127.0.0.1:7700 backup status
run 0 inside systemctl stop flotilla-follow
run 0 inside systemctl show flotilla-follow --property ActiveState && is ActiveState=inactive

case_of 'it does not start again after a mistake in the config'
echo mistake >"$tree/etc/flotilla/node.lua"
run 1 inside systemctl restart flotilla
run 0 property SubState
says SubState=failed
finish
