# Hosts on which the Debian packages are installed and the guides for administrators are executed. Source this file first.
# Each host has an overlay of this machine's file system and a network namespace, so this machine stays unchanged.
#
#   host_new N         makes the host nodeN with the address 10.0.0.N; /root there gets the files in $tmp/packages
#   on N COMMAND...    runs the command as root on that host, in /root
#   run_guide PAGE     executes the blocks of the kind "console" in docs/guides/PAGE.md
#   hosts_end          stops the services, and removes the hosts
#
# In such a block:
#   node2# COMMAND     runs on host 2, and "$ COMMAND" on host 9. It is repeated until it succeeds, or fails if its comment
#                      begins with "fails", and until it prints the lines below it. "..." stands for any text
#   each# COMMAND      the block runs three times, with hosts 1 to 3 for "each"
#   --token -          gets what `flotilla cluster token` has printed last
#   numbers of stores  have gaps at times. So `store drain 2` means the store on host 2, and any number matches in output
# There is no systemd, ssh or terminal here, so type_on imitates systemctl, scp and the editor.
# shellcheck shell=bash disable=SC2015,SC2016
set -uo pipefail
self=$(realpath "$0")
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 2
skip() {
    echo "SKIP: $*"
    exit 77
}
if [ -z "${FLOTILLA_PACKAGE_TEST:-}" ]; then
    command -v cpack >/dev/null && command -v dpkg-shlibdeps >/dev/null || skip "no cpack or dpkg-shlibdeps (make deps-test)"
    [ "$(id -u)" = 0 ] && unshare --net --mount true 2>/dev/null || skip "only root may mount a copy of the file system"
    FLOTILLA_PACKAGE_TEST=1 exec unshare --net --mount --pid --fork --kill-child bash "$self"
fi
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=expect.sh
. tests/lib/expect.sh
need_program
mount -t tmpfs none "$tmp" || skip "no tmpfs may be mounted"
mount -t tmpfs none /run && mkdir /run/netns "$tmp/packages" || exit 2 # ip netns keeps its names in /run
ip link add bridge0 type bridge && ip link set bridge0 up || exit 2    # connects the hosts, and nothing else
host_pids=() host_exports=() host_stores=() token=''
host_zones=('' a b c b a a)
declare -A unit_pids=() # of the other services, by "N UNIT"

make_packages() { run 0 cpack --config "${flotilla%/bin/*}/CPackConfig.cmake" -B "$1"; }

# repack PACKAGE VERSION PROGRAM FOLDER: writes a copy of the package with another version and program into the folder.
repack() {
    dpkg-deb -R "$1" "$tmp/unpacked" && sed -i "s/^Version: .*/Version: $2/" "$tmp/unpacked/DEBIAN/control" &&
        strip -o "$tmp/unpacked/usr/bin/flotilla" "$3" || exit 2
    run 0 dpkg-deb -Znone -b "$tmp/unpacked" "$4"
    rm -r "$tmp/unpacked"
}

on() { ip netns exec "host$1" chroot "$tmp/host$1" env -i -C /root PATH=/usr/sbin:/usr/bin:/sbin:/bin "${@:2}"; }

host_new() {
    local root=$tmp/host$1 folder
    ip netns add "host$1" && ip link add "port$1" type veth peer name eth0 netns "host$1" &&
        ip link set "port$1" master bridge0 up && ip -n "host$1" address add "10.0.0.$1/24" dev eth0 &&
        ip -n "host$1" link set eth0 up && ip -n "host$1" link set lo up || exit 2
    mkdir -m 755 "$root" "$tmp/new$1" "$tmp/work$1"
    mount -t overlay overlay -o "lowerdir=/,upperdir=$tmp/new$1,workdir=$tmp/work$1" "$root" || skip "no overlayfs"
    mount --bind /dev "$root/dev" && mount -t proc proc "$root/proc" || exit 2
    # apt would read the lists of Debian's packages for seconds, and all dependencies are installed.
    for folder in tmp root var/lib/apt/lists; do mount -t tmpfs none "$root/$folder" || exit 2; done
    chmod 700 "$root/root"
    rm -f "$root/var/lib/man-db/auto-update" # with this file, each call of dpkg would index all man pages of this machine
    echo 'APT::Get::Assume-Yes "true";' >"$root/etc/apt/apt.conf.d/yes"
    cp "$tmp"/packages/*.deb "$root/root/"
}

# host_start N: starts the node with the user and the command of the installed unit, as systemd would. With PROTECT=1 it
# can write only where the unit allows that.
host_start() {
    local unit=$tmp/host$1/usr/lib/systemd/system/flotilla.service user start writable protect=()
    writable=$(sed -n 's,^StateDirectory=,/var/lib/,p; s,^LogsDirectory=,/var/log/,p; s,^ReadWritePaths=-\?,,p' "$unit")
    # shellcheck disable=SC2016
    [ -z "${PROTECT:-}" ] || protect=(unshare --mount sh -ec 'for path in $1; do mount --bind "$0$path" "$0$path"; done
        mount -o remount,bind,ro "$0"; shift; exec "$@"' "$tmp/host$1" "$writable")
    user=$(sed -n 's/^User=//p' "$unit")
    read -ra start < <(sed -n 's/^ExecStart=//p' "$unit")
    : >"$tmp/ready$1"
    # setpriv replaces itself with the node. So $! is the node, and `wait` returns the exit code of the node.
    "${protect[@]}" ip netns exec "host$1" chroot "$tmp/host$1" setpriv --reuid "$user" --regid "$user" --clear-groups \
        "${start[@]}" >"$tmp/ready$1" 2>>"$tmp/log$1" &
    host_pids[$1]=$!
    until_says 'ready: listening on' cat "$tmp/ready$1"
}

# host_stop N: fails unless the node ends cleanly, or has ended because its store was removed.
host_stop() {
    local node=${host_pids[$1]}
    unset "host_pids[$1]"
    kill -TERM "$node" 2>/dev/null
    wait "$node" || [ $? = 3 ]
}

# unit_start N UNIT: starts another service with the user, the variables, the credential and the command of its unit.
unit_start() {
    local root=$tmp/host$1 credentials=/tmp/$2 unit user key variables
    unit=$root/usr/lib/systemd/system/$2.service
    user=$(sed -n 's/^User=//p' "$unit") key=$(sed -n 's/^LoadCredential=//p' "$unit")
    readarray -t variables < <(grep -v '^#' "$root$(sed -n 's/^EnvironmentFile=//p' "$unit")")
    on "$1" install -D -m 400 -o "$user" "${key#*:}" "$credentials/${key%%:*}" || return
    ip netns exec "host$1" chroot "$root" setpriv --reuid "$user" --regid "$user" --clear-groups env -i "${variables[@]}" \
        /bin/sh -c "exec $(sed -n "s,%d,$credentials,; s/^ExecStart=//p" "$unit")" >>"$tmp/log$1" 2>&1 &
    unit_pids["$1 $2"]=$!
}

# unit_stop 'N UNIT': fails unless it ends cleanly, or has done so.
unit_stop() {
    local process=${unit_pids[$1]}
    unset 'unit_pids[$1]'
    kill -TERM "$process" 2>/dev/null
    wait "$process" || [ $? = 130 ]
}

# type_on N LINE: runs a command line of a guide on host N.
type_on() {
    local words target
    read -ra words <<<"${2%% # *}"
    case ${words[*]} in
    'systemctl enable --now flotilla' | 'systemctl start flotilla') host_start "$1" ;;
    'systemctl disable --now flotilla' | 'systemctl stop flotilla') host_stop "$1" ;;
    'systemctl reload flotilla') kill -HUP "${host_pids[$1]}" ;;
    'systemctl '*' --now flotilla-backup.timer') ;; # tests/packaging/service.sh has a real one
    'systemctl enable --now flotilla-'*) unit_start "$1" "${words[3]}" ;;
    'systemctl disable --now flotilla-'*) unit_stop "$1 ${words[3]}" ;;
    'editor /etc/flotilla/'*.env) sed -n "\,^# ${words[1]},,/^\`/ { /^\`/!p }" docs/guides/backup.md >"$tmp/host$1${words[1]}" ;;
    'apt install '*) on "$1" sh -c "$2" && if [ -n "${host_pids[$1]:-}" ]; then host_stop "$1" && host_start "$1"; fi ;;
    'editor /etc/flotilla/node.lua')
        sed -n "/^-- \/etc\/flotilla\/node.lua/,/^}/ { s/10.0.0.1/10.0.0.$1/; s/node1/node$1/; s/zone=a/zone=${host_zones[$1]}/; p }" \
            docs/guides/cluster.md >"$tmp/host$1/etc/flotilla/node.lua"
        ;;
    'scp '*) # scp [-r] FILE... nodeN:
        target=${words[-1]//[^0-9]/} words=("${words[@]:1:${#words[@]}-2}")
        (cd "$tmp/host$1/root" && cp "${words[@]}" "$tmp/host$target/root/")
        ;;
    'export '* | 'unset '*) host_exports[$1]+=$2$'\n' ;;
    'flotilla store '*' '[0-9]*) on "$1" bash -c "${host_exports[$1]:-}${2/ ${words[3]}/ ${host_stores[words[3]]}}" ;;
    *' --token -') on "$1" bash -c "${host_exports[$1]:-}$2" <<<"$token" ;;
    *) on "$1" bash -c "${host_exports[$1]:-}$2" ;;
    esac
}

# guide_command N COMMAND LINE...
guide_command() {
    local ends=$((SECONDS + 120)) want=0 code line missing output
    [[ $2 != *'# fails'* ]] || want=1
    while true; do
        type_on "$1" "$2" >"$tmp/typed" 2>&1 </dev/null
        code=$? missing='' output=$(tr -s ' \t' ' ' <"$tmp/typed")
        for line in "${@:3}"; do
            line=$(tr -s ' ' <<<"$line" | sed -E 's/[][(){}.*+?^$|\\]/\\&/g; s/ ?(\\\.){3} ?/.*/g' |
                sed -E 's/(^|store |\[|,)[0-9]+( 10| of|,|\\\])/\1[0-9]+\2/g; s/,[0-9]+,/,[0-9]+,/')
            grep -qE -- "$line" <<<"$output" || missing=$line
        done
        [ $((code != 0)) != $want ] || [ -n "$missing" ] || break
        [ $SECONDS -lt $ends ] || die "$about: \"$2\" on node$1 exits with $code${missing:+, without \"$missing\"}: $output"
        sleep 0.5
    done
    checks=$((checks + 1))
    [[ $2 != 'flotilla cluster token'* ]] || token=$(grep -v " " "$tmp/typed") # the other lines are advice
    [[ ! $output =~ created\ store\ ([0-9]+) ]] || host_stores[$1]=${BASH_REMATCH[1]}
}

# guide_block EACH LINE...
guide_block() {
    local each=$1 line host command=()
    for line in "${@:2}" '$ '; do
        [[ $line =~ ^(node[0-9]#|each#|\$)\ (.*) ]] || { command+=("$line") && continue; }
        set -- "${BASH_REMATCH[@]:1}"
        [ ${#command[@]} = 0 ] || guide_command "$host" "${command[@]}"
        host=${1/each/$each} command=("$2")
        host=${host//[^0-9]/} host=${host:-9}
    done
}

run_guide() {
    local lines line block=() each before=$checks
    case_of "docs/guides/$1.md"
    readarray -t lines < <(sed -n '/^```console/,/^```$/p' "docs/guides/$1.md")
    for line in "${lines[@]}"; do
        case $line in
        '```console') block=() ;;
        '```')
            for each in 1 2 3; do
                guide_block $each "${block[@]}"
                [[ ${block[*]} == *'each# '* ]] || break
            done
            ;;
        *) block+=("$line") ;;
        esac
    done
    [ $checks -gt "$before" ] || failed 'it has no commands'
}

hosts_end() {
    local i
    for i in "${!unit_pids[@]}"; do unit_stop "$i" || failed "node$i does not stop cleanly"; done
    for i in "${!host_pids[@]}"; do host_stop "$i" || failed "node$i does not stop cleanly"; done
    # Not rm -rf: if something is still mounted, that would remove the devices of this machine.
    umount -R "$tmp" && rmdir "$tmp"
    finish
}
