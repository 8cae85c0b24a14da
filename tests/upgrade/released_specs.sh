#!/usr/bin/env bash
# Runs the specs of the last release, taken from the project's history, on today's product.
#
#   tests/upgrade/released_specs.sh            the quick ones
#   tests/upgrade/released_specs.sh changed    those that differ from today's
#   tests/upgrade/released_specs.sh all
#
# A spec runs either with the scripts of its own release, as in a user's full copy of lua/, or with today's. A cluster may
# have stored such a copy of any release, so a few specs of each run with their own scripts.
# shellcheck source=../lib/released-lib.sh
. "$(dirname "$0")/../lib/released-lib.sh"
export LUA_INIT='if jit then jit.off() end' # as today's spec/helper.lua does
unset SEED
[ -e "$FLOTILLA_BUILD/lua/flotilla/simcore.so" ] || die 'there is no flotilla.sim: run make build first'

command -v busted >/dev/null || skip 'the specs of released versions need busted (scripts/deps.sh test)'
for release in $(all_releases); do need_release "$release"; done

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

# check_examples RELEASE PATTERN [SPEC...]: runs the specs of the release's examples in these folders, as their users do.
check_examples() {
    local spec kind
    unpack "$1" own
    for spec in $(git ls-tree -r -d --name-only "$(commit_of "$1")" examples | grep "^examples/$2/spec$"); do
        [[ $spec == examples/apps/* ]] && kind=app || kind=policy
        passes "$1, flotilla $kind test ${spec%/spec}" "$FLOTILLA_BUILD/bin/flotilla" $kind test "${spec%/spec}" -- "${@:3}"
    done
}

# rewritten PATH...: as `changed`, but without the specs that have only gained whole cases.
rewritten() {
    local file
    for file in $(changed "$@"); do
        git diff --no-color --no-ext-diff -U0 "$(commit_of "$last")" -- "$file" | awk '
            /^@@/ { in_hunks = at_start = 1; next }
            !in_hunks || /^. *(--.*)?$/ { next }
            /^-/ || at_start && !/^\+ *(it|describe)\(/ { exit 1 }
            { at_start = 0 }' || echo "$file"
    done
}

if [ "${1:-}" = changed ]; then
    # The first needs a node, and the second the history. The others test parts of the program, and the simulator's model.
    # The last tests names that are gone.
    for spec in $(rewritten 'spec/*_spec.lua' ':!spec/'{client,sim/copies,redis_import,repository,sim/redis_model,sim/aliases}_spec.lua); do
        case ${spec%/*} in
        spec) check "$last" today "$spec" ;;
        spec/sim) check "$last" today --run=sim "$spec" ;;
        esac
    done
    # The apps are among the quick ones.
    for folder in $(rewritten examples ':!*.md' ':!examples/apps' | cut -d / -f 2 | uniq); do
        readarray -t files < <(rewritten "examples/$folder" ':!*.md' | cut -d / -f 3-)
        for file in "${files[@]}"; do [[ $file == spec/*_spec.lua ]] || files=(); done # any spec may need that file
        check_examples "$last" "$folder" "${files[@]}"
    done
    exit $failed
fi

for release in $(all_releases); do
    check "$release" own --run=sim spec/sim/stores_spec.lua
done
if [ "${1:-}" = all ]; then
    check "$last" own --run=sim --exclude-pattern=^aliases
    check "$last" today --run=sim --exclude-pattern={^redis_model,^aliases} # the simulator's model lacks later commands
    check "$last" today --exclude-pattern=^client # that spec needs a node, and runs no policy
    check_examples "$last" '.*'
else
    check "$last" own --run=sim spec/sim/{decisions,leaders,pause}_spec.lua
    check "$last" today --run=sim spec/sim/{leaders,pause}_spec.lua
    check "$last" today spec/{admin,examples,merge,move,placement,repair,split,verbs}_spec.lua
    check_examples "$last" 'apps/.*'
fi
exit $failed
