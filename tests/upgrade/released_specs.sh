#!/usr/bin/env bash
# Runs the specs of the last release, taken from the project's history, on today's product.
#
#   tests/upgrade/released_specs.sh            the quick ones
#   tests/upgrade/released_specs.sh changed    those that differ from today's
#   tests/upgrade/released_specs.sh all
#
# A spec runs either with the scripts of its own release, as in a user's full copy of lua/, or with today's.
# shellcheck source=../lib/released-lib.sh
. "$(dirname "$0")/../lib/released-lib.sh"
export LUA_INIT='if jit then jit.off() end' # as today's spec/helper.lua does
unset SEED
[ -e "$FLOTILLA_BUILD/lua/flotilla/simcore.so" ] || die 'there is no flotilla.sim: run make build first'

command -v busted >/dev/null || skip 'the specs of released versions need busted (scripts/deps.sh test)'
need_release "$last"

# passes TITLE COMMAND...: runs specs in `dir`. A run without any spec fails.
passes() {
    if ! (cd "$dir" && "${@:2}") >"$tmp/out" 2>&1 || ! grep -q '^[1-9][0-9]* success' "$tmp/out"; then
        failed=1
        cat "$tmp/out"
    fi
    echo "$1: $(grep '^[0-9]* success' "$tmp/out")"
}

# check own|today ARGUMENT...: runs busted with these arguments on the release's specs.
check() {
    unpack "$1"
    passes "$last, $1 scripts, busted ${*:2}" busted "${@:2}"
}

# check_examples PATTERN [SPEC...]: runs the specs of the release's examples in these folders, as their users do.
check_examples() {
    local spec kind
    unpack own
    for spec in $(git ls-tree -r -d --name-only "$(commit_of "$last")" examples | grep "^examples/$1/spec$"); do
        [[ $spec == examples/apps/* ]] && kind=app || kind=policy
        passes "$last, flotilla $kind test ${spec%/spec}" "$FLOTILLA_BUILD/bin/flotilla" $kind test "${spec%/spec}" -- "${@:2}"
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
        spec) check today "$spec" ;;
        spec/sim) check today --run=sim "$spec" ;;
        esac
    done
    # The apps are among the quick ones.
    for folder in $(rewritten examples ':!*.md' ':!examples/apps' | cut -d / -f 2 | uniq); do
        readarray -t files < <(rewritten "examples/$folder" ':!*.md' | cut -d / -f 3-)
        for file in "${files[@]}"; do [[ $file == spec/*_spec.lua ]] || files=(); done # any spec may need that file
        check_examples "$folder" "${files[@]}"
    done
    exit $failed
fi

if [ "${1:-}" = all ]; then
    check own --run=sim --exclude-pattern=^aliases
    check today --run=sim --exclude-pattern={^redis_model,^aliases} # the simulator's model lacks later commands
    check today --exclude-pattern=^client # that spec needs a node, and runs no policy
    check_examples '.*'
else
    check own --run=sim spec/sim/{decisions,leaders,pause,stores}_spec.lua
    check today --run=sim spec/sim/{leaders,pause}_spec.lua
    check today spec/{admin,examples,merge,move,placement,repair,split,verbs}_spec.lua
    check_examples 'apps/.*'
fi
exit $failed
