#!/usr/bin/env bash
# scripts/layer-mutations.sh LAYER [NAME]...: runs test-mutations.sh for these mutations of a layer; default: all.
folder=runtime/${1:?usage: scripts/layer-mutations.sh LAYER [NAME]...}/mutations/
shift
[ $# -gt 0 ] || set -- ''
exec "$(dirname "$0")/test-mutations.sh" "${@/#/$folder}"
