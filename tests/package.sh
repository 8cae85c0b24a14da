#!/usr/bin/env bash
# Makes the Debian packages, and installs, uses and removes them as an administrator would. This machine stays
# unchanged: the test works on an overlay of its file system, in a network namespace of its own.
#
# Then the test builds a cluster of three hosts, each with its own overlay, with the commands that it reads from
# docs/deploy.md. This must take less than five minutes. Finally the test adds a fourth host and a user, restores a
# backup into another cluster, upgrades all hosts, and removes the fourth host.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
skip() {
    echo "SKIP: $*"
    exit 77
}
if [ -z "${FLOTILLA_PACKAGE_TEST:-}" ]; then
    command -v cpack >/dev/null && command -v dpkg-shlibdeps >/dev/null || skip "no cpack or dpkg-shlibdeps (make deps-test)"
    [ "$(id -u)" = 0 ] && unshare --net --mount true 2>/dev/null || skip "only root may mount a copy of the file system"
    FLOTILLA_PACKAGE_TEST=1 exec unshare --net --mount --pid --fork --kill-child bash "$0"
fi
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=expect.sh
. tests/expect.sh
need_program
build=$(dirname "$(dirname "$flotilla")")
ip link set lo up
mount -t tmpfs none "$tmp" || skip "no tmpfs may be mounted"
mkdir "$tmp/new" "$tmp/work" "$tmp/root" "$tmp/packages"
mount -t overlay overlay -o "lowerdir=/,upperdir=$tmp/new,workdir=$tmp/work" "$tmp/root" || skip "no overlayfs"
mount --bind /dev "$tmp/root/dev" && mount -t proc proc "$tmp/root/proc" && mount -t tmpfs none "$tmp/root/tmp" || exit 2
man_index=var/lib/man-db/auto-update # with this file, each call of dpkg would index all man pages of this machine
rm -f "$tmp/root/$man_index"
inside() { chroot "$tmp/root" env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@"; }
as_flotilla() { inside runuser -u flotilla -- "$@"; }

case_of 'packages'
run 0 cpack --config "$build/CPackConfig.cmake" -B "$tmp/packages"
cp "$tmp"/packages/*.deb "$tmp/root/tmp/"
run 0 dpkg-deb --field "$tmp"/packages/flotilla_*.deb Depends
says libjemalloc
says libprotobuf-c
version=$("$flotilla" --version | cut -d ' ' -f 2)
run 0 dpkg --compare-versions "$version" gt 0.1.0 # the version of all packages up to 0.3
run 0 dpkg-deb --field "$tmp/packages/python3-flotilla_${version}_all.deb" Depends
says "libflotilla0 (>= $version)"
run 0 lintian --fail-on error "$tmp"/packages/*.deb

case_of 'installation'
run 0 inside sh -c 'dpkg -i /tmp/*.deb'
says '/etc/flotilla/node.lua'
run 0 inside stat -c '%U %a' /var/lib/flotilla
is 'flotilla 700'
run 0 inside test -f /usr/share/man/man1/flotilla.1.gz
run 0 as_flotilla flotilla init --config /etc/flotilla/node.lua
if command -v systemd-analyze >/dev/null; then run 0 inside systemd-analyze verify --man=no /usr/lib/systemd/system/flotilla.service; fi

case_of 'certificates that only root can read'
run 0 inside flotilla cert authority /var/lib/flotilla/data/tls
run 2 as_flotilla flotilla start --config /etc/flotilla/node.lua
errs 'must belong to the user that runs the node'
run 0 inside rm -r /var/lib/flotilla/data/tls

case_of 'the node'
chroot "$tmp/root" runuser -u flotilla -- /usr/bin/flotilla start --config /etc/flotilla/node.lua >"$tmp/ready" 2>"$tmp/log" &
node=$!
until_says 'ready: listening on 127.0.0.1:7700' cat "$tmp/ready"
run 0 inside flotilla kv put k v
run 0 inside flotilla kv get k
is v

case_of 'a program of a user'
cp examples/c/quickstart.c "$tmp/root/tmp/"
run 0 inside sh -c 'cc -D_GNU_SOURCE -o /tmp/quickstart /tmp/quickstart.c $(pkg-config --cflags --libs flotilla) && /tmp/quickstart'
run 0 inside dpkg --purge libflotilla-dev # Lua programs do not need it
run 0 inside luajit -e "require 'flotilla_assertion'"
run 0 inside luajit -e "print(assert(require 'flotilla'.open()):get 'k')"
is v
run 0 inside python3 -c "import flotilla; print(flotilla.connect().get('k'))"
is "b'v'"
run 0 inside dpkg --purge python3-flotilla
run 1 inside test -e /usr/lib/python3/dist-packages/flotilla

case_of 'the specs of a policy'
run 0 inside test -f /usr/share/doc/flotilla/docs/reference/deploy.md -a -f /usr/share/doc/flotilla/examples/c/quickstart.c
run 0 inside luajit -e "require 'flotilla.sim'"
run 0 inside sh -c 'flotilla policy new /tmp/policy && flotilla policy test /tmp/policy && cd /tmp/policy && busted'

case_of 'removal'
kill -TERM $node
wait $node
run 0 inside dpkg --purge flotilla libflotilla0
says 'the data stays'
run 1 inside test -e /etc/flotilla/node.lua
run 0 inside test -f /var/lib/flotilla/data/IDENT

case_of 'the commands of docs/reference/deploy.md'
# read_commands HEADING NAME...: sets the variables NAME... to the lines of the first code block below the heading,
# without their comments. Exits if the block has more or fewer lines.
read_commands() {
    local heading=$1 lines line
    shift
    readarray -t lines < <(awk -v heading="## $heading" '$0 == heading { below = 1 }
        below && /^```/ { if (fences++) exit; next }
        fences { sub(/ +#.*/, ""); print }' docs/reference/deploy.md)
    [ ${#lines[@]} = $# ] || die "docs/reference/deploy.md has ${#lines[@]} commands below \"$heading\", but this test runs $#"
    for line in "${lines[@]}"; do
        printf -v "$1" %s "$line"
        shift
    done
}
declare make_package install edit init_with_sudo enable init make_token join make_user show_status
read_commands 'Install' make_package install edit init_with_sudo enable
read_commands 'Start a cluster' init make_token join make_user show_status
# The test cannot run these three commands. It imitates them with cpack (above), host_new and host_start, and only
# checks here that docs/deploy.md still has them.
run 0 test "$make_package" = 'make package'
run 0 test "$edit" = 'editor /etc/flotilla/node.lua'
run 0 test "$enable" = 'systemctl enable --now flotilla'

case_of 'three hosts'
# Each host has its own overlay and its own address. A bridge connects the hosts, and nothing else.
mount -t tmpfs none /run && mkdir /run/netns || exit 2 # where ip netns keeps its names
ip link add bridge0 type bridge && ip link set bridge0 up || exit 2
# on N COMMAND...: runs the command on host N.
on() { ip netns exec "host$1" chroot "$tmp/host$1" env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin "${@:2}"; }
# shell_on N USER LINE: runs a command line from docs/deploy.md on host N as USER, in /etc/flotilla.
shell_on() { on "$1" runuser -u "$2" -- sh -c "cd /etc/flotilla && $3"; }
host_new() { # N: makes a host with the address 10.0.0.N, and installs the package there
    ip netns add "host$1" && ip link add "port$1" type veth peer name eth0 netns "host$1" &&
        ip link set "port$1" master bridge0 up && ip -n "host$1" address add "10.0.0.$1/24" dev eth0 &&
        ip -n "host$1" link set eth0 up && ip -n "host$1" link set lo up || exit 2
    mkdir -m 755 "$tmp/host$1" "$tmp/new$1" "$tmp/work$1"
    mount -t overlay overlay -o "lowerdir=/,upperdir=$tmp/new$1,workdir=$tmp/work$1" "$tmp/host$1" &&
        mount --bind /dev "$tmp/host$1/dev" && mount -t proc proc "$tmp/host$1/proc" && mount -t tmpfs none "$tmp/host$1/tmp" || exit 2
    # Hides the lists of Debian's packages: apt would read them for seconds, and all dependencies are installed.
    mount -t tmpfs none "$tmp/host$1/var/lib/apt/lists" || exit 2
    rm -f "$tmp/host$1/$man_index"
    cp "$tmp"/packages/*.deb "$tmp/host$1/tmp/"
    run 0 on "$1" sh -c "cd /tmp && $install"
    sed -i "s/address = '127.0.0.1:7700'/address = '10.0.0.$1:7700'/" "$tmp/host$1/etc/flotilla/node.lua"
}
host_start() { # N: starts the node with the user and the command of the installed unit, as systemd would
    local unit=$tmp/host$1/usr/lib/systemd/system/flotilla.service user start
    user=$(sed -n 's/^User=//p' "$unit")
    read -ra start < <(sed -n 's/^ExecStart=//p' "$unit")
    # setpriv replaces itself with the node. So $! is the node, and `wait` returns the exit code of the node.
    ip netns exec "host$1" chroot "$tmp/host$1" setpriv --reuid "$user" --regid "$user" --clear-groups "${start[@]}" \
        >"$tmp/ready$1" 2>>"$tmp/log$1" &
    host_pids[$1]=$!
    until_says "ready: listening on 10.0.0.$1:7700" cat "$tmp/ready$1"
}
host_join() { # N: makes a host, and adds it to the cluster; sets $store to the number of its store
    host_new "$1"
    until_does shell_on 1 flotilla "$make_token"
    run 0 shell_on "$1" flotilla "${join/TOKEN/$out}"
    store=$(sed -n 's/^created store \([0-9]*\) .*/\1/p' "$tmp/out")
    host_start "$1"
}
anna() { on 1 flotilla --certs /etc/flotilla/anna -e 10.0.0.1:7700,10.0.0.2:7700,10.0.0.3:7700 "$@"; }
replicas_of_region_1() { anna region list -o raw | head -1 | cut -f 8; } # such as [1,2,3]
has_three_replicas() { [[ $(replicas_of_region_1) = *,*,* ]] && anna region check; }
host_pids=() begun=$SECONDS
host_new 1
run 0 shell_on 1 flotilla "$init"
host_start 1
host_join 2
host_join 3
run 0 shell_on 1 root "$make_user"
until_does shell_on 1 root "$show_status"
until_does has_three_replicas
echo "three hosts are a cluster after $((SECONDS - begun)) s"
[ $((SECONDS - begun)) -lt 300 ] || failed 'that is five minutes or more'

case_of 'every host serves, and only with TLS'
for i in 1 2 3; do
    cp -r "$tmp/host1/etc/flotilla/anna" "$tmp/host$i/root/"
    until_does on $i flotilla --certs /root/anna -e "10.0.0.$i:7700" kv put "from$i" "v$i"
    run 3 on $((i % 3 + 1)) flotilla -e "10.0.0.$i:7700" kv get "from$i"
    errs 'only with TLS'
done
kill -TERM "${host_pids[2]}"
run 0 wait "${host_pids[2]}"
host_start 2
for i in 1 2 3; do
    until_does on $i flotilla --certs /root/anna -e "10.0.0.$i:7700" kv get "from$((i % 3 + 1))"
    is "v$((i % 3 + 1))"
done

case_of 'a fourth host'
third=$store
host_join 4
fourth=$store
until_says 10.0.0.4:7700 anna store list
# Moves a replica of region 1 to the fourth store, so that the later removal of this store has something to move away.
# Succeeds once the replica is there.
move_to_fourth() { [[ $(replicas_of_region_1) = *[[,]${fourth}[],]* ]] || { anna region move 1 "$third" "$fourth" && false; }; }
until_does move_to_fourth

case_of 'a user with one prefix'
shop() { on 1 flotilla --certs /root/shop -e 10.0.0.4:7700 "$@"; }
run 0 on 1 flotilla cert user /root/shop
run 0 anna user create anna
run 0 anna user create shop
run 0 anna user grant shop write --prefix order/
until_does shop kv put order/1 tea
run 3 shop kv put from1 x
errs 'flotilla user grant shop write'

case_of 'a backup, and a restore into another cluster'
run 0 anna backup create /root/monday.backup
run 0 anna backup verify /root/monday.backup
host_new 5
run 0 shell_on 5 root "${init_with_sudo/#sudo -u flotilla/runuser -u flotilla --}" # sudo may not be installed
host_start 5
cp "$tmp/host1/root/monday.backup" "$tmp/host5/root/"
run 0 on 5 flotilla cert user /root/anna
other() { on 5 flotilla --certs /root/anna -e 10.0.0.5:7700 "$@"; }
until_does other kv scan
run 0 other restore /root/monday.backup
run 0 other kv get order/1
is tea
run 0 other restore /root/monday.backup --users
run 0 other user list
says 'write default order/*'

case_of 'an upgrade'
# The newer package has the same program, and only a higher version number.
dpkg-deb -R "$tmp"/packages/flotilla_*.deb "$tmp/newer" && sed -i 's/^Version: .*/Version: 99.0/' "$tmp/newer/DEBIAN/control"
run 0 dpkg-deb -Znone -b "$tmp/newer" "$tmp/newer.deb"
for i in 1 2 3 4; do
    cp "$tmp/newer.deb" "$tmp/host$i/tmp/"
    run 0 on $i dpkg -i /tmp/newer.deb
    says 'Setting up flotilla (99.0)'
    kill -TERM "${host_pids[i]}" # there is no systemd here that would restart the node
    run 0 wait "${host_pids[i]}"
    host_start $i
    until_does anna region check
    run 0 grep 10.0.0.$i:7700 "$tmp/host$i/etc/flotilla/node.lua"
done
run 0 anna cluster finalize
run 0 anna kv get order/1
is tea

case_of 'a removal'
run 0 anna store drain "$fourth"
until_does anna store remove "$fourth"
run 3 wait "${host_pids[4]}"
run 0 on 4 dpkg --purge flotilla
until_does anna region check
run 0 anna kv get order/1
is tea
run 0 anna audit verify

unset 'host_pids[4]'
kill -TERM "${host_pids[@]}"
wait "${host_pids[@]}"
# Not rm -rf: if something is still mounted, that would remove the devices of this machine.
umount -R "$tmp" && rmdir "$tmp"
finish
