#!/usr/bin/env bash
# Runs a test with real processes so that it does not disturb the tests beside it, and prints its CPU time.
#
#   tests/isolated.sh COMMAND...
#
# The command gets a network namespace of its own, so nobody else takes its ports. A user other than root keeps the same
# id and rights in it. Where the machine allows no namespaces, the command uses the machine's loopback interface.
#
# For root, its mounts are private. Otherwise a mount namespace of another test would copy them, and a file system would
# stay in use after the command has unmounted it.
#
# It also gets a session of its own. Linux then shares the CPU between tests instead of threads (sched(7), autogroup).
# Otherwise a busy test would leave little CPU time for the scripts of other tests' nodes, which run at low priority.
set -u
network=(unshare --net)
((EUID == 0)) || network+=(--map-current-user --keep-caps)
network+=(sh -c 'ip link set lo up && exec "$@"' sh)
((EUID == 0)) || network+=(setpriv --inh-caps=-all --ambient-caps=-all)
PATH=$PATH:/usr/sbin:/sbin # ip, mkfs.ext4
"${network[@]}" true 2>/dev/null || network=()
mounts=(unshare --mount)
"${mounts[@]}" true 2>/dev/null || mounts=()

# A background command would ignore SIGINT, which tests send to their programs.
setsid env --default-signal=INT,QUIT "${mounts[@]}" "${network[@]}" "$@" &
test=$!
# Ctrl-C does not reach another session. The test gets 5 s to clean up; process 1 of a namespace ignores SIGTERM.
trap 'kill -TERM -- -$test; timeout 5 tail --pid=$test -s 0.1 -f /dev/null; kill -KILL -- -$test 2>/dev/null; exit 130' INT TERM HUP
TIMEFORMAT='CPU time: %1U s user, %1S s system'
time wait $test
