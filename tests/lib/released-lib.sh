# shellcheck shell=bash disable=SC2034
# For the scripts that run the tests of releases on today's product. Source it first.
#
#   $last   the newest release
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
FLOTILLA_BUILD=$(cd "$(dirname "$flotilla")/.." && pwd)
export FLOTILLA_BUILD FLOTILLA=$FLOTILLA_BUILD/bin/flotilla
last=$(last_release) failed=0
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

skip() { echo "SKIP: $*" && exit 77; }
need_release() { has_release "$1" || skip "release $1 is not in this clone's history"; }

# essence FILE: filters its text. A page keeps only its code blocks.
essence() {
    case $1 in
    *.md) awk '/^ *```/ { in_block = !in_block } in_block' ;;
    *) cat ;;
    esac
}

# changed PATH...: prints the files of the last release that are different today, or gone. A page whose prose has changed
# is not different.
changed() {
    local commit file
    commit=$(commit_of "$last")
    git diff --name-only --no-renames --diff-filter=a "$commit" -- "$@" | while read -r file; do
        [ -f "$file" ] && cmp -s <(git show "$commit:$file" | essence "$file") <(essence "$file" <"$PWD/$file") || echo "$file"
    done
}

# amend: applies the last release's part of released_differences.txt to `dir`.
amend() {
    local file command
    while read -r file command; do
        sed "$command" "$dir/$file" >"$tmp/amended" || die "$last: this fails: $file $command"
        ! cmp -s "$tmp/amended" "$dir/$file" || die "$last: this changes nothing: $file $command"
        cp "$tmp/amended" "$dir/$file"
    done < <(sed -n "/^\[$last\]/,/^\[/ { /^[^[#]/p }" tests/upgrade/released_differences.txt)
}

# unpack own|today: sets `dir` to a copy of the last release, with its own scripts and clients or with today's.
unpack() {
    # verbs_spec.lua compares the scripts with the node's table of requests.
    local product=(lua client/{include,lua,python/flotilla} pyproject.toml runtime/node/commands/rows.inc)
    product+=(cli/flotilla.bash cli/lua/latencies.lua) # latencies.lua must match today's lua/lib/rules
    dir=$tmp/$last-$1
    [ ! -d "$dir" ] || return 0
    mkdir "$dir"
    git archive "$(commit_of "$last")" | tar -x -C "$dir" || die "no copy of $last"
    if [ "$1" = today ]; then
        find "${product[@]/#/$dir/}" -type f ! -name README.md -delete 2>/dev/null # specs run a README's examples
        tar -c --exclude README.md "${product[@]}" | tar -x -C "$dir" || die "no copy of today's scripts"
    fi
    amend
}
