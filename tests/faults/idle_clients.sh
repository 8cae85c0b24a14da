#!/usr/bin/env bash
# Tests that connections which send nothing stop nobody: on the HTTP port, and thousands with few file descriptors.
# shellcheck disable=SC2119 # node_start needs no arguments
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

# with_files N: nodes that are started from now on may open only N files.
with_files() {
    printf '#!/usr/bin/env bash\nulimit -n %s\nexec %q "$@"\n' "$1" "$f" >"$tmp/flotilla"
    chmod +x "$tmp/flotilla"
    flotilla=$tmp/flotilla
}

# open_idle PORT N: opens N connections to 127.0.0.1 that send nothing; close_idle closes them.
idle=()
open_idle() {
    local i fd
    for ((i = 0; i < $2; i++)); do
        exec {fd}<>"/dev/tcp/127.0.0.1/$1" || return 1
        idle+=("$fd")
    done
}
close_idle() {
    local fd
    for fd in "${idle[@]}"; do exec {fd}>&-; done
    idle=()
}

# Writes one key again and again until FILE exists. FILE.longest gets the longest time that a write took, in ms, and
# $tmp/puts the errors.
put_until() { # FILE
    local longest=0 begin took
    while [ ! -e "$1" ]; do
        begin=$(date +%s%3N)
        "$f" kv put k 1 2>>"$tmp/puts" || echo failed >>"$tmp/puts"
        took=$(($(date +%s%3N) - begin))
        [ $took -le $longest ] || longest=$took
        echo $longest >"$1.longest"
    done
}

# 150 HTTP connections send nothing. The node must still answer health checks, and must not drop the connection $busy,
# which is in the middle of a request.
case_of 'silent HTTP connections'
node_new "$tmp/n" || die 'init failed'
mkdir "$tmp/n/data/wal/lost+found"
node_start || die 'the node did not start'
http=$(sed -n 's/.* http on 127.0.0.1:\([0-9]*\).*/\1/p' "$node_dir/ready")
exec {busy}<>"/dev/tcp/127.0.0.1/$http"
printf 'POST /assertions HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n' >&"$busy"
open_idle "$http" 150
for path in healthz readyz; do
    exec {probe}<>"/dev/tcp/127.0.0.1/$http"
    printf 'GET /%s HTTP/1.0\r\n\r\n' $path >&"$probe"
    read -r -t 5 out <&"$probe"
    command="GET /$path"
    says ' 200 '
    exec {probe}>&-
done
printf '{}' >&"$busy" # the body of the POST that began before the idle connections were opened
read -r -t 5 out <&"$busy"
command='POST /assertions'
says ' 400 '
exec {busy}>&-
close_idle
node_stop || failed 'the node did not stop cleanly'

case_of 'idle clients'
if [ "$(ulimit -Hn)" != unlimited ] && [ "$(ulimit -Hn)" -lt 5200 ]; then
    echo "SKIP: 5,000 idle clients need ulimit -n 5200"
else
    ulimit -n 5200
    with_files 1024
    cluster_run "$tmp/c" 3 'storage = { ballast_bytes = 0 },'
    run 0 "$f" kv put k 0
    put_until "$tmp/before" &
    puts=$!
    sleep 3
    touch "$tmp/before"
    wait $puts
    put_until "$tmp/enough" &
    puts=$!
    for i in 1 2 3; do open_idle "${cluster_ports[i]}" 1666 || failed "node $i accepts no connections"; done
    sleep 3
    touch "$tmp/enough"
    wait $puts
    alone=$(cat "$tmp/before.longest") beside=$(cat "$tmp/enough.longest")
    echo "5,000 idle clients: the longest write took $beside ms, $alone ms without them"
    checks=$((checks + 1))
    [ ! -s "$tmp/puts" ] || failed "writes failed: $(sort "$tmp/puts" | uniq -c | head -5)"
    checks=$((checks + 1))
    [ "$beside" -lt $((1000 + 10 * alone)) ] || failed 'idle clients have interrupted the cluster for more than 1 s'
    for i in 1 2 3; do run 0 "$f" status -e "127.0.0.1:${cluster_ports[i]}"; done
    close_idle
fi
finish
