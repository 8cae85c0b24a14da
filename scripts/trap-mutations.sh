#!/usr/bin/env bash
# scripts/trap-mutations.sh [TRAP]...: runs test-mutations.sh for these rows of the traps, such as D10; default: all.
cd "$(dirname "$0")/.." || exit 2
mutations=()
for trap; do
    row=$(grep -E "^\| $trap\b" docs/internals/traps.md | grep -oE '[a-z/_]+/mutations/[^)]+\.txt') ||
        { echo "docs/internals/traps.md has no row $trap with a mutation" >&2 && exit 2; }
    mapfile -t -O ${#mutations[@]} mutations <<<"$row"
done
exec scripts/test-mutations.sh --by trap "${mutations[@]#/}"
