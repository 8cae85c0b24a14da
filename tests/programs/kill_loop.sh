#!/usr/bin/env bash
# kill_loop.sh [ROUNDS [WRITERS [SEED]]]: runs the test kill_loop.c from the release build.
set -euo pipefail
program=${KILL_LOOP:-$(cd "$(dirname "$0")/../.." && pwd)/build/release/bin/kill_loop}
[ -x "$program" ] || {
    echo "kill_loop.sh: there is no $program: run make build-all first (or set KILL_LOOP)" >&2
    exit 1
}
exec "$program" "$@"
