#!/usr/bin/env bash
# scripts/storm-mutations.sh [--cluster] [LAYER/NAME]...: runs test-mutations.sh with one of the simulators.
by=storm
[ "${1:-}" != --cluster ] || { by=cluster && shift; }
exec "$(dirname "$0")/test-mutations.sh" --by "$by" "${@/\//\/mutations\/}"
