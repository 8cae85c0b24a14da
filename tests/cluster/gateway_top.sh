#!/usr/bin/env bash
# `flotilla top` on a store shows the Redis commands that arrive at a gateway.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

cluster_run "$tmp" 1 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
until_does "$f" namespace create redis --mode redis
port=$(free_port)
cluster_gateway 2 "redis = { address = '127.0.0.1:$port' },"
exec 3<>"/dev/tcp/127.0.0.1/$port"
# Only the last seconds count, so each look follows a command.
after_command() { echo $'HLEN profile\r' >&3 && read -r -t 60 <&3 && "$@"; }
has_requests() { "$f" top --by namespace -n redis -o raw | awk '$2 > 0' | grep -q redis; }

case_of 'its keys and requests'
until_says $'redis\tprofile\t' after_command "$f" top -o raw
until_does after_command has_requests

case_of 'another namespace does not have them'
run 0 after_command "$f" top -n default -o raw
is ''

case_of 'the rows of a lost gateway disappear'
cluster_kill 2
until_says '"keys": []' "$f" top -o json
finish
