#!/usr/bin/env bash
# Tests two builds of one version, with different versions of RocksDB. A region moves between them as data files, and
# they exchange their data directories after kill -9, and back.
#
#   tests/upgrade/other_build.sh OTHER_PROGRAM
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
other=${1:?usage: other_build.sh OTHER_PROGRAM}

start_with() {
    cluster_kill_all
    flotilla=$1 cluster_start 1 || die "store 1 does not start with $1"
    flotilla=$2 cluster_start 2 || die "store 2 does not start with $2"
}
region() { "$f" -n large region find k -o json | jq .id; }
stores() { "$f" region list -o raw | awk -F'\t' -v id="$(region)" '$3 == id { gsub(/[^0-9,]/, "", $8); print $8 }'; }
is_on() { [ "$(stores)" = "$1" ] || { "$f" region move "$(region)" $((3 - $1)) "$1" && false; }; }
has_all_rows() { "$f" -n large kv scan --limit 100000 -o raw | cmp - "$tmp/rows"; }
move_to() {
    until_does is_on "$1"
    until_does has_all_rows
}

case_of 'the other build writes'
flotilla=$other cluster_new "$tmp/cluster" 2 || die 'init failed'
start_with "$other" "$f"
until_does "$f" namespace create large --replicas 1
until_does is_on 1
head -c 9000000 /dev/urandom | base64 -w 1000 | awk '{ printf "k%05d\t%s\n", NR, $0 }' >"$tmp/rows"
run 0 "$f" -n large kv load --no-header --separator tab "$tmp/rows"

case_of 'the region moves to this build'
move_to 2
run 0 grep -qr external_sst_file --include='*.sst' "$tmp/cluster/2"

case_of 'each build opens the data of the other'
start_with "$f" "$other"
until_does has_all_rows
move_to 1
run 0 "$f" store compact 1

case_of 'and again, after a compaction'
start_with "$other" "$f"
until_does has_all_rows

case_of 'the region moves to the other build'
move_to 2
move_to 1
run 0 cluster_stop
finish
