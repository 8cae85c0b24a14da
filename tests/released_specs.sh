#!/usr/bin/env bash
# Runs the specs of the released versions, taken from the project's history, on today's product.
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

# Some specs hold the product to a figure or choice of their time, which is no promise. Only that is amended, so all their
# other assertions still count. Each entry is a file in spec/ and a command of sed, which must change it.
# shellcheck disable=SC2034
amended_8ff4508a=(
    'sim/failures_spec s/stores = 65 \(.*\)1 to 64 stores/stores = 1e6 \11 to /' # the limit is higher
    'sim/failures_spec s/use: capacity, host, labels, zone/use: /'               # the message lists a further option
    'sim/disks_spec s/capacity = 575000/capacity = 565000/'                      # an empty store is smaller
    'load_spec /is_false(stays(true, 15, 10000))/d' # a choice of load.lua that kept the balance from coming to rest
)
# shellcheck disable=SC2034
amended_e2913320=(
    # What was too large for one call fits now.
    'sim/apps_spec s/for i = 1, 254 do\(.*\) 1012736 /for i = 1, 520 do\1 2097152 /' # keys have no limit of their own
    'sim/redis_scripts_spec s/for i = 1, 13000 do pcall/for i = 1, 101000 do pcall/'  # a script writes 100,000 rows
    # The next ones watch the steps of a command. They get cluster version 4, whose limits are lower, and more elements.
    "sim/redis_client s/^return function()\\(.*mode = 'redis'\\)/return function(version)\\1, cluster_version = version/"
    "sim/redis_collections_spec /^  it('loses a range that is too large/a r = connect(4)"
    "sim/redis_keys_spec /^describe('a write that is too large/a before_each(function() r = connect(4) end)"
    "sim/redis_keys_spec /^describe('a write that is too large/,/^end)/ { s/\\b5000/13000/g; s/\\b5001/13001/ }"
    # The first call of a command only finds out that it is too large.
    'sim/redis_keys_spec s/local _, \(command\|rest\) = r:step.*/& _, \1 = r:step(\1)/'
    # The next spec counts the stored rows of hashes. A small hash is one row now, so the fields get longer values.
    "sim/redis_regions_spec s/\\(fill(app, 'eu[:a-z]*', 2\\))/\\1, 600)/"
)

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
failed=0

# unpack RELEASE own|today: sets `dir` to a copy of the release, with its own scripts or with today's.
unpack() {
    local -n amended=amended_$1
    local entry file
    dir=$tmp/$1-$2
    [ ! -d "$dir" ] || return 0
    mkdir "$dir"
    git archive "$1" | tar -x -C "$dir" || die "no copy of $1"
    # verbs_spec.lua compares the scripts with the node's table of requests.
    [ "$2" = own ] || { rm -r "$dir/lua" && cp -r --parents lua runtime/node/commands/rows.inc "$dir"; }
    for entry in "${amended[@]}"; do
        file=$dir/spec/${entry%% *}.lua
        sed "${entry#* }" "$file" >"$tmp/amended" || die "$1: this fails: $entry"
        ! cmp -s "$tmp/amended" "$file" || die "$1: this changes nothing: $entry"
        mv "$tmp/amended" "$file"
    done
}

# passes TITLE COMMAND...: runs specs in `dir`. A run without any spec fails.
passes() {
    if ! (cd "$dir" && "${@:2}") >"$tmp/out" 2>&1 || ! grep -q '^[1-9][0-9]* success' "$tmp/out"; then
        failed=1
        cat "$tmp/out"
    fi
    echo "$1: $(grep '^[0-9]* success' "$tmp/out")"
}

# check RELEASE own|today ARGUMENT...: runs busted with these arguments on the specs of RELEASE.
check() {
    unpack "$1" "$2"
    passes "$1, $2 scripts, busted ${*:3}" busted "${@:3}"
}

# check_examples RELEASE PATTERN: runs the specs of the release's examples in these folders, as their users do.
check_examples() {
    local spec kind
    unpack "$1" own
    for spec in $(git ls-tree -r -d --name-only "$1" examples | grep "^examples/$2/spec$"); do
        [[ $spec == examples/apps/* ]] && kind=app || kind=policy
        passes "$1, flotilla $kind test ${spec%/spec}" "$FLOTILLA_BUILD/bin/flotilla" $kind test "${spec%/spec}"
    done
}

check $first own --run=sim
check $first today spec/{split,values}_spec.lua
if [ "${1:-}" = all ]; then
    check $first today --run=sim
    check $second own --run=sim
    check $second today --run=sim
    check $second today --exclude-pattern=^client # that spec needs a node, and runs no policy
    for release in $later; do
        check "$release" own --run=sim
        check "$release" today --run=sim
        check "$release" today --exclude-pattern=^client
        check_examples "$release" '.*'
    done
else
    check $second own --run=sim spec/sim/{aliases,cluster,disks,leaders,replicas}_spec.lua
    check $second today spec/{admin,balance,examples,merge,move,placement,repair,replicas,split,values}_spec.lua
    for release in $later; do
        check "$release" own --run=sim spec/sim/{aliases,decisions,leaders,pause}_spec.lua
        check "$release" today --run=sim spec/sim/{leaders,pause}_spec.lua
        check "$release" today spec/{admin,examples,merge,move,placement,repair,round,split,verbs}_spec.lua
        check_examples "$release" 'apps/.*'
    done
fi
exit $failed
