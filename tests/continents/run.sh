#!/usr/bin/env bash
# Runs scenarios on six real nodes on three continents: README.md.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
if [ "$(id -u)" != 0 ] || [ ! -w /dev/net/tun ] || ! unshare --net true 2>/dev/null; then
    echo 'SKIP: three continents need root, network namespaces and /dev/net/tun'
    exit 77
fi
bin=$(dirname "$flotilla")
export FLOTILLA=$flotilla RELAY=$bin/continents_relay FLOTILLA_LIBRARY=$bin/../lib/libflotilla.so
export PYTHONPATH=$PWD/client/python PYTHONDONTWRITEBYTECODE=1
[ -x "$RELAY" ] || die "there is no $RELAY: run make build-all first"
exec /usr/bin/python3 -u tests/continents/scenarios.py "$@"
