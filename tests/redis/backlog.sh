#!/usr/bin/env bash
# Replies of up to 128 MiB through a gateway, also when the leader dies (backlog.py).
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

port=$(free_port)
cluster_run "$tmp" 3 "memory_bytes = '4GiB', storage = { ballast_bytes = 0 },"
run 0 "$f" namespace create redis --mode redis
cluster_gateway 4 "memory_bytes = '4GiB', redis = { address = '127.0.0.1:$port', timeout_ms = '10m' },"
until_says OK redis-cli -p "$port" set ready 1
# shellcheck disable=SC2154
run 0 python3 -B tests/redis/backlog.py "$f" "$port" "${cluster_pids[@]}"
finish
