#!/usr/bin/env bash
# Runs the specs of the released versions, taken unchanged from the project's history, on today's product.
#
#   tests/released_specs.sh [all]      without `all`: only the quick ones
#
# A spec runs either with the scripts of its own release, as in a user's full copy of lua/, or with today's. Of the
# first release's plain specs only two can run with today's scripts. The others bring their own imitation of a view,
# which has only the old names of fields, or expect messages for which the next release's specs expect other words.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
FLOTILLA_BUILD=$(cd "$(dirname "$flotilla")/.." && pwd)
export FLOTILLA_BUILD
unset SEED
[ -e "$FLOTILLA_BUILD/lua/flotilla/simcore.so" ] || die 'there is no flotilla.sim: run make build first'

first=c9a489a second=48b6aeb3
skip() { echo "SKIP: $*" && exit 77; }
command -v busted >/dev/null || skip 'the specs of released versions need busted (scripts/deps.sh test)'
for release in $first $second; do
    git cat-file -e "$release" 2>/dev/null || skip "commit $release is not in this clone's history"
done

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
failed=0

# check RELEASE own|today ARGUMENT...: runs busted with these arguments on the specs of RELEASE, with its own scripts or
# with today's. A run without any spec fails.
check() {
    local release=$1 scripts=$2 dir=$tmp/$1-$2
    shift 2
    if [ ! -d "$dir" ]; then
        mkdir "$dir"
        git archive "$release" .busted spec lua examples | tar -x -C "$dir" || die "no copy of $release"
        [ "$scripts" = own ] || { rm -r "$dir/lua" && cp -r lua "$dir/lua"; }
    fi
    if ! (cd "$dir" && busted "$@") >"$tmp/out" 2>&1 || ! grep -q '^[1-9][0-9]* success' "$tmp/out"; then
        failed=1
        cat "$tmp/out"
    fi
    echo "$release, $scripts scripts, busted $*: $(grep '^[0-9]* success' "$tmp/out")"
}

check $first own --run=sim
check $first today spec/{split,values}_spec.lua
if [ "${1:-}" = all ]; then
    check $first today --run=sim
    check $second own --run=sim
    check $second today --run=sim
    check $second today --exclude-pattern=client # that spec needs a node, and runs no policy
else
    check $second own --run=sim spec/sim/{aliases,cluster,disks,leaders,replicas}_spec.lua
    check $second today spec/{admin,balance,examples,merge,move,placement,repair,replicas,split,values}_spec.lua
fi
exit $failed
