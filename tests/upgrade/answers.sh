#!/usr/bin/env bash
# Runs the commands of answers.txt with the last release and with today's product, and compares exit codes and piped output.
#
#   tests/upgrade/answers.sh [RELEASED_PROGRAM [PART...]]     default: builds the last release from the history, once; all parts
#
# Each run has its own node and folder. The release's run is compared with two others: `today`, and `mixed`, in which the
# released program talks to today's node. All nodes have leases, as those of 0.7 have by default.
released=${1:-} parts=("${@:2}")
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
for tool in curl jq redis-cli busted; do
    command -v $tool >/dev/null || { echo "SKIP: there is no $tool (scripts/deps.sh test)" && exit 77; }
done
if [ -z "$released" ]; then
    build_released "$(last_release)"
    cmake --build "${released%/bin/*}" -j"$(nproc)" --target simcore >"$tmp/log" 2>&1 || die "its simulator does not build: $(tail "$tmp/log")"
fi
[ ${#parts[@]} -gt 0 ] || parts=(commands protocols folders)
here=$PWD/tests/upgrade
git archive --prefix=release/ "$(commit_of "$(last_release)")" examples config | tar -x -C "$tmp" || die 'no copy of the release'
export FLOTILLA_ENDPOINT=unix:$tmp/no-node

# ---- For the lines of answers.txt ----
flotilla() { "$program" ${format:+-o "$format"} "$@"; }
previewing() { program=$flotilla flotilla "$@"; } # 0.7 cannot read today's captures
json() { "$program" -o json "${@:2}" | jq -r "$1"; }
soon() { failures=0 && until_does "$@" && ((failures == 0)); }
redis() { redis-cli -e --no-raw -p "$redis_port" "$@" 2>&1; }
console() { format=${format/raw/lua} flotilla console --socket data/console.sock --eval "$1"; }
web() { curl -s --max-time 60 "${@:2}" "http://127.0.0.1:$http_port$1"; }
http() { web "$@" --fail-with-body -w '\n%{http_code} %{content_type}\n'; }
write() { mkdir -p "$(dirname "$1")" && printf '%s\n' "${@:2}" >"$1"; }
at_terminal() { python3 -c 'import os, subprocess, sys
keyboard, terminal = os.openpty()
os.write(keyboard, b"n\n")
sys.exit(subprocess.call(sys.argv[1:], stdin=terminal))' "$program" "$@"; }
# capture COUNT: prints a capture of six stores in three zones, whose COUNT regions of 20 MB are all on the first three.
capture() {
    jq -nc --argjson count "$1" '{ type: "capture", version: 1, at_ms: 1767225670027 },
        { type: "namespace", id: 1, name: "default", mode: "strong" },
        (range(1; 7) | { type: "store", id: ., labels: { zone: "z\(. % 3)" }, capacity_bytes: 4e12, available_bytes: 3e12 }),
        (range($count) | { type: "region", id: (. + 1), leader: (. % 3 + 1), voters: [1, 2, 3], bytes: 2e7, keys: 1e5, age_ms: 9e6,
            start_key: (if . == 0 then "" else "\u0000\u0000\u0000\u0001k" + ("\(. + 100000)" | .[1:]) end) }
            | .middle_key = .start_key + "m"),
        { type: "end", regions: $count }'
}

# play RUN PROGRAM NODE_PROGRAM: runs the lines of $part in $format. Line N leaves N.code, N.out and N.err in $tmp/RUN.
play() {
    local results=$tmp/$1 program=$2 flotilla=$3 number line tmp commit
    tmp=$(mktemp -d "$results.XXX") && mkdir "$results" && cd "$tmp" && ln -s ../release . || exit 2
    commit=$("$flotilla" --version | sed -n 's/.*(commit \(.*\))/\1/p') # a build may not know it
    trap node_kill EXIT
    if [ "$part" != folders ]; then
        redis_port=$(free_port) && cluster_ports=("$redis_port") && http_port=$(free_port) || exit 2
        node_new "$tmp" "init = { cluster_id = '00112233445566778899aabbccddeeff' }, redis = { address = '127.0.0.1:$redis_port' },
            storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, region = { lease_reads = true }," || exit 2
        sed -i "/^  http = /s/:0'/:$http_port', data_api = true/" node.lua
        node_start || exit 2
    fi
    while read -r number _ line; do
        (eval "$line") </dev/null 2>"$results/$number.err" >"$results/$number.out"
        echo $? >"$results/$number.code"
        sed -i "s#$tmp#DIR#g; ${commit:+s/$commit//g}" "$results/$number.out"
    done < <(awk -v part="[$part]" '/^\[/ { is_in = $0 == part } is_in && /^[0-9]/ { print NR, $0 }' "$here/answers.txt")
}

for part in "${parts[@]}"; do
    formats=('') others=(today)
    [ "$part" != commands ] || formats=('' raw json) others=(today mixed)
    for format in "${formats[@]}"; do
        name=$part${format:+-$format}
        (play "$name-released" "$released" "$released") &
        (play "$name-today" "$f" "$f") &
        [ "$part" != commands ] || (play "$name-mixed" "$released" "$f") &
        wait
        python3 "$here/answers.py" "$here/answers.txt" "$part" "$tmp/$name-released" "${others[@]/#/$tmp/$name-}" || failures=1
    done
done
((failures == 0)) || die 'what worked with the last release has changed: mend the product'
