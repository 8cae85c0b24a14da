#!/usr/bin/env bash
# Measures what a careless application does to a light one, and compares the results with their goals. It takes up to
# four minutes. bench/README.md has the method.
#
#   bench/neighbours.sh [NAME]...      default: all
#
# The names: nobody procedures scripts keys scans job timers watches connections retries crowd load blobs disk
#
# SECONDS_EACH (5): the time beside each neighbour. APART=1 first gives each namespace a region of its own. FEW=1: the
# light client sends a tenth of its requests, for a busy machine. FLOTILLA: another program, with libflotilla in ../lib.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=clusters.sh
. bench/clusters.sh
need_program
ulimit -n "$(ulimit -Hn)"
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'kill_clusters; ! mountpoint -q "$dir/tmpfs" || umount "$dir/tmpfs"; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM
export FLOTILLA_LIBRARY=${FLOTILLA_LIBRARY:-$(dirname "$flotilla")/../lib/libflotilla.so}
export FLOTILLA=$flotilla FLOTILLA_CERTS=$dir/root PYTHONPATH=$PWD/client/python PYTHONDONTWRITEBYTECODE=1

retry "$flotilla" cert authority "$dir/ca"
retry "$flotilla" cert node "$dir/ca" "$dir/node"
for user in root light noisy; do retry "$flotilla" cert user "$dir/ca" "$dir/$user"; done

# start_with_tenants FOLDER STORES DISK_RESERVE_PERCENT USER...: each user gets the namespaces USER and USER-redis.
start_with_tenants() {
    local user
    start_cluster "$1" "$flotilla" "$dir/$1" "$2" "
  storage = { ballast_bytes = 0, segment_bytes = '8MiB', disk_reserve_percent = $3 },
  tls = { cert_file = '$dir/node/node.crt', key_file = '$dir/node/node.key', ca_file = '$dir/node/ca.crt' },
  redis = { address = '127.0.0.1:0', databases = { 'light-redis', 'noisy-redis' } },"
    retry "$flotilla" user create root
    for user in "${@:4}"; do
        retry "$flotilla" app push bench/tenant_app -n "$user"
        retry "$flotilla" namespace create "$user-redis" --mode redis
        retry "$flotilla" user create "$user"
        retry "$flotilla" user grant "$user" write -n "$user"
        retry "$flotilla" user grant "$user" call -n "$user"
        retry "$flotilla" user grant "$user" write -n "$user-redis"
    done
}

start_with_tenants control 1 5 light
mkdir "$dir/tmpfs"
if [[ $# = 0 || " $* " = *' disk '* ]] && mount -t tmpfs -o size=400m tmpfs "$dir/tmpfs" 2>/dev/null; then
    start_with_tenants tmpfs/small 1 50 light noisy
fi
start_with_tenants cluster 3 5 light noisy
if [ -n "${APART:-}" ]; then
    for name in light light-redis noisy noisy-redis; do retry "$flotilla" region split '!' -n $name; done
fi

python3 bench/programs/neighbours.py "$dir" "$@"
status=$?
for i in 1 2 3; do
    kill -0 "${cluster_pids[i]}" 2>/dev/null || die "store $i has ended: $(tail -5 "$cluster_dir/$i.log")"
done
((status == 0)) || die 'the measurement has failed'
