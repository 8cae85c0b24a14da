#!/usr/bin/env bash
# Compares Flotilla and etcd with larger values: bench/cluster.sh with 64 callers, for 4 KiB and for 32 KiB. Each size
# has new clusters with MB megabytes of values. That takes about two minutes, most of them to fill etcd.
#
#   SECONDS_EACH=5 MB=400 bench/values.sh [4|32]...      default: both
set -euo pipefail
export SECONDS_EACH=${SECONDS_EACH:-5} SUSTAINED=0 PEERS=${PEERS:-etcd}
[ $# -gt 0 ] || set -- 4 32
for kib in "$@"; do
    ROWS=values-$kib VALUES=$((kib << 10)) KEYS=$((${MB:-400} * 1000 / kib)) LOADS='put:64 get:64' \
        "$(dirname "$0")/cluster.sh"
done
