#!/usr/bin/env bash
# Executes the tutorial of docs/policies.md in an empty folder, on a loopback address of its own.
#
#   a block of lua       is saved under the path in its first line
#   a block of sh        must succeed
#   a block of console   each "$ command" is repeated until its output has the lines below it; "..." stands for any text
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
root=$PWD work=$(mktemp -d) address=127.$((RANDOM % 200 + 20)).$((RANDOM % 250)).1
trap 'jobs -rp | xargs -r kill 2>/dev/null; wait; rm -rf "$work"' EXIT
PATH=$(dirname "$flotilla"):$PATH
cd "$work" || exit 2

# prints COMMAND LINE...
prints() {
    local command=$1 output line missing
    shift
    for _ in $(seq 90); do
        output=$(eval "$command" 2>&1 </dev/null) missing=
        for line; do
            line=${line// .../*}
            # shellcheck disable=SC2053 # the line is a pattern
            [[ $output == *${line//... /*}* ]] || missing=$line
        done
        [ -n "$missing" ] || return 0
        sleep 1
    done
    die "\"$command\" does not print \"$missing\", but: $output"
}

run_block() {
    local kind=$1 command='' expected=() line
    shift
    case $kind in
    lua) printf '%s\n' "$@" >"${1#-- }" ;;
    sh) eval "$(printf '%s\n' "$@")" </dev/null || die "this block has failed: $*" ;;
    console)
        for line in "$@" '$ '; do
            [[ $line == '$ '* ]] || { expected+=("$line") && continue; }
            [ -z "$command" ] || prints "$command" "${expected[@]}"
            command=${line#'$ '} expected=()
        done
        ;;
    *) die "the tutorial has a block of an unknown kind: \"$kind\"" ;;
    esac
}

mapfile -t lines < <(sed -n "/^## Tutorial/,/^## Rules/ { s/127\.0\.0\.1/$address/g; p }" "$root/docs/policies.md")
kind='' block=() blocks=0
for text in "${lines[@]}"; do
    if [[ $text != '```'* ]]; then
        block+=("$text")
    elif [ -z "$kind" ]; then
        kind=${text#'```'} block=()
        kind=${kind:-plain}
    else
        run_block "$kind" "${block[@]}"
        kind='' blocks=$((blocks + 1))
    fi
done
[ $blocks -ge 10 ] || die "the tutorial has only $blocks blocks"

# The README shows a rule with its spec.
for file in rules/eu.lua spec/eu_spec.lua; do sed -n "\|^-- $file|,/^\`/ { /^\`/!p }" "$root/README.md" >"policy/$file"; done
rm policy/rules/copies.lua
prints 'flotilla policy test policy' '1 success / 0 failures / 0 errors'
echo "ok: $blocks blocks of the tutorial"
