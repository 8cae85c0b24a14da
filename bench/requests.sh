#!/usr/bin/env bash
# Counts the S3 requests of continuous backup, a standby and a daily backup against a mock, and scales them to a day.
#
#   SECONDS_EACH=90 bench/requests.sh      the time for which a busy and an idle cluster are watched
#
# Run it on an idle machine: on a busy one the processes write fewer files and poll less often.
# shellcheck disable=SC2119 # node_start needs no arguments
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX") each=${SECONDS_EACH:-90} processes=()
trap 'kill -9 "${processes[@]}" 2>/dev/null; node_kill; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM
unset "${!AWS_@}" "${!RCLONE_@}"
export AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b AWS_EC2_METADATA_DISABLED=true FLOTILLA_BACKUP_KEY=$dir/backup.key
repo=s3://vault/shop
declare -A url

await() {
    for _ in {1..600}; do "$@" >/dev/null 2>&1 && return; sleep 0.5; done
    die "$* does not succeed"
}

# start COMMAND...: in the background, until the end
start() {
    "$@" >>"$dir/log" 2>&1 &
    processes+=($!)
    disown
}

# count NAME TITLE FACTOR: prints the requests of a mock, and forgets them
count() {
    awk -v title="$2" -v factor="$3" '{ n[$1] += factor }
        END { printf "%-28s %8d %8d %8d %8d %8d\n", title, n["LIST"], n["PUT"], n["GET"], n["HEAD"], n["DELETE"] }' "$dir/$1/requests"
    : >"$dir/$1/requests"
}

# watch TITLE
watch() {
    for name in follow standby; do : >"$dir/$name/requests"; done
    sleep "$each"
    for name in follow standby; do count $name "$name, $1" $((86400 / each)); done
}

for name in follow standby run; do
    mkdir "$dir/$name"
    port=$(free_port)
    url[$name]=http://127.0.0.1:$port
    start python3 tests/lib/s3_mock.py "$port" "$dir/s3" "$dir/$name"
    await curl -s --noproxy '*' "${url[$name]}"
done
for name in second first; do
    node_new "$dir/$name" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," || die 'no node'
    node_start || die 'the node does not start'
    await "$flotilla" store list
    [ $name = first ] || processes+=("$pid") second=$endpoint
done
export AWS_ENDPOINT_URL=${url[run]}
"$flotilla" backup init $repo --keys "$dir" 2>"$dir/log" || die "$(<"$dir/log")"
AWS_ENDPOINT_URL=${url[follow]} start "$flotilla" backup follow $repo
await grep 'is verified' "$dir/log"
AWS_ENDPOINT_URL=${url[standby]} start "$flotilla" -e "$second" restore $repo --follow --key "$dir/restore.key"
await grep 'is loaded' "$dir/log"

printf '%-28s %8s %8s %8s %8s %8s\n' 'in a day' LIST PUT GET HEAD DELETE
for ((end = SECONDS + each; SECONDS < end; )); do "$flotilla" kv put k "$SECONDS" >/dev/null && sleep 1; done &
watch busy
wait $!
sleep 65 # until the cluster counts as idle
watch idle
: >"$dir/run/requests"
"$flotilla" backup run $repo --keep 14d 2>"$dir/log" || die "$(<"$dir/log")"
count run 'one backup run' 1
