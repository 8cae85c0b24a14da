#!/usr/bin/env bash
# Tests the table in docs/internals/traps.md. Each row describes a fault, and links to tests that detect it and to
# mutations (source changes that add it). Applies each mutation to a copy of the source tree, and runs the row's tests:
# one of them must fail. Exits with 1 if a mutation passes all tests.
#
#   scripts/trap-mutations.sh [TRAP]...      TRAP: the first column of a row, such as D10; default: all
set -uo pipefail
cd "$(dirname "$0")/.."
copy=build/mutations/tree
# Updates the copy of the source tree: copies the files that differ.
while IFS= read -r -d '' file; do
    [ -f "$file" ] && ! cmp -s "$file" "$copy/$file" && install -D "$file" "$copy/$file"
done < <(git ls-files -z --cached --others --exclude-standard)
(cd "$copy" && cmake --preset dev -DCMAKE_C_FLAGS=-w >/dev/null) || exit 1 # -w: a removed line may leave unused names

# path_of LINK: prints the target of a link in docs/internals as a path from the top of the source tree.
path_of() { sed -E 's/.*\((\.\.\/)+([^)]*)\)/\2/' <<<"$1"; }

# program_of TEST_FILE: prints the name of the program that cmake/layers.cmake makes of this source file.
program_of() {
    local dir
    dir=$(dirname "${1#runtime/}")
    echo "${dir//\//_}_$(basename "$1" .c)"
}

build() { (cd "$copy" && cmake --build --preset dev --target "$@" >build/mutation.log 2>&1); }

# fails TEST...: succeeds if one of the tests fails. TEST is one argument: the source file, a space, the test's name.
fails() {
    local test
    for test in "$@"; do
        # Runs the test in a shell of its own, so that the shell's message about a crash goes to the log.
        timeout 120 sh -c '"$0" "$1" || exit 1' "$copy/build/dev/bin/$(program_of "${test% *}")" "${test#* }" \
            >"$copy/build/test.log" 2>&1 || return 0
    done
    return 1
}

# try TRAP MUTATION TEST...: runs the tests against the mutation, and prints the verdict: "red" if a test fails, as it
# should, "**green**" if all pass, or the compiler's error. Returns 0 only for "red".
try() {
    local trap=$1 mutation=$2 layer file programs=() test
    shift 2
    layer=$(dirname "$(dirname "$mutation")")
    file=$layer/$(sed -n 's/^file: //p' "$mutation")
    for test in "$@"; do programs+=("$(program_of "${test% *}")"); done
    luajit tools/mutate.lua "$mutation" "$layer" "$copy/build/mutated" || return 1
    cp "$copy/build/mutated/${file#"$layer"/}" "$copy/$file"
    if ! build "${programs[@]}"; then
        verdict="does not compile: $(grep -m1 "error:" "$copy/build/mutation.log")"
    elif fails "$@"; then
        verdict=red
    else
        verdict="**green**"
    fi
    # Restores the original file. It is now newer than its object file, so the next build compiles it again.
    cp "$file" "$copy/$file"
    printf '%s %s: %s\n' "$trap" "$(basename "$mutation" .txt)" "$verdict"
    [ "$verdict" = red ]
}

undetected=0 all=0
while IFS= read -r row; do
    trap=$(grep -oE '^\| D[0-9]+' <<<"$row" | tr -d '| ')
    [ $# -eq 0 ] || [[ " $* " == *" $trap "* ]] || continue
    # Links to tests have the test's name in backquotes. Links to mutations lead into a folder `mutations`.
    tests=() mutations=()
    while IFS= read -r link; do tests+=("$(path_of "$link") $(sed -E 's/^\[`([^`]*)`.*/\1/' <<<"$link")"); done \
        < <(grep -oE '\[`[a-z0-9_]+`\]\([^)]*\)' <<<"$row")
    while IFS= read -r link; do mutations+=("$(path_of "$link")"); done < <(grep -oE '\([^)]*/mutations/[^)]*\)' <<<"$row")
    for mutation in "${mutations[@]}"; do
        all=$((all + 1))
        try "$trap" "$mutation" "${tests[@]}" || undetected=$((undetected + 1))
    done
done < <(grep -E '^\| D[0-9]+ ' docs/internals/traps.md)
echo "traps: $((all - undetected)) of $all changes are detected by their tests"
[ $all -gt 0 ] && [ $undetected -eq 0 ]
