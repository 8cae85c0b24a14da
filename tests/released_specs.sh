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
# Every later release, from the release notes.
later=$(sed -n 's/^## .* (commit \(.*\))$/\1/p' CHANGELOG.md | tac | grep -v -e $first -e $second) || die 'no releases in CHANGELOG.md'
skip() { echo "SKIP: $*" && exit 77; }
command -v busted >/dev/null || skip 'the specs of released versions need busted (scripts/deps.sh test)'
for release in $first $second $later; do
    git cat-file -e "$release" 2>/dev/null || skip "commit $release is not in this clone's history"
done

# Specs that hold the product to a figure or choice of their time, which is no promise: patterns of their names.
# shellcheck disable=SC2034
outdated_8ff4508a=(
    'must.have.1.to.64.stores'                # the limit is higher
    'there.is.no.option..area'                # the message lists a further option
    'as.long.as.placement.free_min.allows.it' # knows the size of an empty store within 2 %
    'only.while.balancing.is.active'          # a choice of load.lua that kept the balance from coming to rest
)
# shellcheck disable=SC2034
outdated_e2913320=( # all expect that a call of some 10,000 rows is too large
    'has.the.limits.of.the.manual'
    'loses.a.range.that.is.too.large'
    'one.call.leaves.nothing.if' 'one.call.writes.nothing.in' 'one.call.has.the.changes' 'one.call.gives.up'
    'but.not.after.a.limit'
    'writes.nothing.if.it.refuses.or.fails'
)

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
failed=0

# check RELEASE own|today ARGUMENT...: runs busted with these arguments on the specs of RELEASE, with its own scripts or
# with today's. A run without any spec fails.
check() {
    local release=$1 scripts=$2 dir=$tmp/$1-$2
    local -n outdated=outdated_$release
    shift 2
    if [ ! -d "$dir" ]; then
        mkdir "$dir"
        git archive "$release" | tar -x -C "$dir" || die "no copy of $release"
        [ "$scripts" = own ] || { rm -r "$dir/lua" && cp -r lua "$dir/lua"; }
    fi
    if ! (cd "$dir" && busted "${outdated[@]/#/--filter-out=}" "$@") >"$tmp/out" 2>&1 || ! grep -q '^[1-9][0-9]* success' "$tmp/out"; then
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
    for release in $later; do
        check "$release" own --run=sim
        check "$release" today --run=sim
        check "$release" today --exclude-pattern=client --exclude-pattern=verbs # that one compares with the C sources
    done
else
    check $second own --run=sim spec/sim/{aliases,cluster,disks,leaders,replicas}_spec.lua
    check $second today spec/{admin,balance,examples,merge,move,placement,repair,replicas,split,values}_spec.lua
    for release in $later; do
        check "$release" own --run=sim spec/sim/{aliases,decisions,leaders,pause}_spec.lua
        check "$release" today --run=sim spec/sim/{leaders,pause}_spec.lua
        check "$release" today spec/{admin,examples,merge,move,placement,repair,round,split}_spec.lua
    done
fi
exit $failed
