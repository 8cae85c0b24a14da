#!/usr/bin/env bash
# Tests nodes in unusual conditions: signals while a node starts, a data directory that is a new volume, changed
# addresses, a log that is a named pipe, little memory. Everything uses loopback.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
storage="storage = { ballast_bytes = 0, segment_bytes = '8MiB' },"

case_of 'a new volume'
mkdir -p "$tmp/n/data/lost+found"
mkdir -m 755 "$tmp/n/data/db" # db may be a volume of its own, whose root directory other users can enter
node_new "$tmp/n" || failed 'init fails because of lost+found'
run 0 find "$tmp/n/data" -type f -perm /077
is ''

# Succeeds once the node $pid has a handler for SIGTERM (bit 0x4000 of SigCgt). An earlier SIGTERM would end it with an
# error. The name of the process is checked too: before exec it is a copy of this shell, which also has such a handler.
takes_signals() {
    grep -qx flotilla "/proc/$pid/comm" && (( 0x$(awk '/^SigCgt/ { print $2 }' "/proc/$pid/status") & 0x4000 ))
}

case_of 'signals while a node starts'
for signal in HUP TERM; do
    for ms in 000 030 080 200; do
        "$f" start --config "$tmp/n/node.lua" >"$tmp/ready" 2>"$tmp/log" &
        pid=$!
        until_does takes_signals
        sleep "0.$ms"
        kill -$signal $pid 2>/dev/null
        if [ $signal = HUP ]; then
            until_says ready cat "$tmp/ready"
            kill -TERM $pid 2>/dev/null
        fi
        wait $pid
        code=$?
        pid=''
        checks=$((checks + 1))
        [ $code = 0 ] || failed "SIG$signal after $ms ms: exit code $code, $(cat "$tmp/log")"
    done
done

case_of 'a store of an earlier version, whose files other users can read'
chmod 644 "$tmp/n/data/db"/*
node_start || die 'the node did not start'
run 0 find "$tmp/n/data" -type f -perm /077
is ''
node_stop || failed 'the node did not stop cleanly'

case_of 'a log that is a named pipe'
log=$tmp/pipe/node.log
node_new "$tmp/pipe" "$storage log = { file = '$log' }," || die 'init failed'
rm "$log" && mkfifo "$log"
run 124 timeout 3 "$f" start --config "$tmp/pipe/node.lua"
errs 'waiting for its reader'
exec {reader}<>"$log" # read-write: opening a pipe read-only would block until it has a writer
node_start || die 'the node did not start although the pipe has a reader'
mv "$log" "$log.old" && mkfifo "$log" # the new pipe has no reader, so the log must stay in the old one
kill -HUP "$pid"
run 0 timeout 20 grep -m1 'the log was not reopened' "$log.old"
says 'a named pipe without a reader'
run 0 "$f" status

case_of 'a log that nobody reads'
fill_pipe() { dd if=/dev/zero of="$log.old" bs=1 oflag=nonblock 2>/dev/null; }
has_dropped() { "$f" admin metrics | grep 'flotilla_log_lines_dropped_total.*[1-9]'; }
long_lines() { for _ in {1..50}; do kill -HUP "$pid" && sleep 0.002; done; has_dropped; }
fill_pipe
until_does long_lines
run 0 "$f" kv put k v
run 0 timeout 20 grep -a -m1 'log lines were dropped.* lines=[1-9]' "$log.old"
fill_pipe
node_stop || failed 'the node did not stop cleanly'
exec {reader}>&-

case_of 'a log file that takes no lines, as on a full disk'
: >"$tmp/ready"
"$f" start --config "$tmp/n/node.lua" >"$tmp/ready" 2<"$tmp/log" &
pid=$!
until_says ready cat "$tmp/ready"
endpoint=$(sed -n 's/^ready.* listening on \([^ ,]*\).*/\1/p' "$tmp/ready")
sleep 1.5 # the node looks for dropped lines every second
notices() { "$f" admin -e "$endpoint" log.tail lines=256 -o raw | grep -c 'log lines were dropped'; }
run 0 notices
is 1
node_kill

case_of 'more memory_bytes than the machine has, and a log in /dev/stderr'
too_much='memory_bytes is more than this machine has'
node_new "$tmp/large" "memory_bytes = '16TiB', $storage log = { file = '/dev/stderr' }," &&
    node_start || die 'the node did not start'
run 0 grep "$too_much" "$node_dir/log"
node_kill

# Store 3 gets a new address while all nodes are stopped. The configs of nodes 1 and 2 still have its old address. Then
# only nodes 1 and 3 run, and later only 2 and 3. Writes need two of the three stores, so they succeed only if the two
# running nodes have found each other.
case_of 'a store with a new address'
cluster_run "$tmp/c" 3 "$storage"
run 0 "$f" kv put moved 1
cluster_stop || failed 'the cluster did not stop cleanly'
port=$(free_port)
sed -i "s/127.0.0.1:${cluster_ports[3]}/127.0.0.1:$port/g" "$cluster_dir/3.lua"
cluster_ports[3]=$port
export FLOTILLA_ENDPOINT=127.0.0.1:${cluster_ports[1]},127.0.0.1:$port
cluster_start 1 && cluster_start 3 || die 'the nodes did not start'
until_does "$f" kv put moved 2
cluster_kill 1 # node 1 has learnt the new address of store 3, but its config has the old one
cluster_start 1 || die 'node 1 did not start again'
until_does "$f" kv put moved 3
cluster_kill 1
cluster_kill 3
cluster_start 2 && cluster_start 3 || die 'the nodes did not start'
export FLOTILLA_ENDPOINT=127.0.0.1:${cluster_ports[2]},127.0.0.1:$port
until_does "$f" kv put moved 4
until_says ":$port " "$f" admin store.list
cluster_kill 2 # during the next case, node 3 notices that it has no quorum

# Writes and reads 200 values of 1 MB. The node's peak memory must stay below twice memory_bytes: the margin is for its
# code, its stacks, and freed memory that malloc keeps. A node that cached all the values would take about 270 MiB.
case_of 'large values with little memory'
node_new "$tmp/small" "memory_bytes = '96MiB', storage = { ballast_bytes = 0 },
    policy = { memory_bytes = '16MiB', session_memory_bytes = '16MiB' }," && node_start || die 'the node did not start'
head -c 1000000 /dev/zero >"$tmp/value"
seq 200 >"$tmp/keys"
run 0 xargs -a "$tmp/keys" -P 16 -I KEY sh -c '"$0" kv put --timeout 60000 KEY - <"$1"' "$f" "$tmp/value"
run 0 xargs -a "$tmp/keys" -P 16 -I KEY sh -c '"$0" kv get --timeout 60000 -o raw KEY >/dev/null' "$f"
peak=$(awk '/^VmHWM/ { print int($2 / 1024) }' "/proc/$pid/status")
echo "200 values of 1 MB with memory_bytes = 96 MiB: the node took $peak MiB"
run 0 test "$peak" -lt 192
run 1 grep "$too_much" "$node_dir/log"
node_kill
node_dir=$tmp/n

case_of 'a node without a quorum'
http=$(sed -n 's/.* http on 127.0.0.1:\([0-9]*\).*/\1/p' "$cluster_dir/3.ready")
ready() { # prints the first line of the response to GET /readyz
    local probe line
    exec {probe}<>"/dev/tcp/127.0.0.1/$http"
    printf 'GET /readyz HTTP/1.0\r\n\r\n' >&"$probe"
    read -r -t 5 line <&"$probe"
    exec {probe}>&-
    echo "$line"
}
until_says ' 503 ' ready

case_of 'wildcard addresses and host names'
cat >"$tmp/n/node.lua" <<LUA
return { data_dir = '$tmp/n/data', address = '0.0.0.0:0', allow_remote = true, http = { address = 'localhost:0' } }
LUA
node_start || die 'the node did not start'
run 0 "$f" admin store.list -e "127.0.0.1:${endpoint##*:}"
case $out in *0.0.0.0*) failed "the cluster lists it as $out" ;; esac
node_stop || failed 'the node did not stop cleanly'
finish
