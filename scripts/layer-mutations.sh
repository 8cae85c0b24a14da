#!/usr/bin/env bash
# Tests the tests of a layer. Each file in runtime/LAYER/mutations describes a bug. This script puts each bug into the
# code, compiles it with ASan and UBSan, and runs the layer's tests. Prints a row for each bug with the tests that
# failed. Exits with 1 if there is a bug that no test detects.
#
#   scripts/layer-mutations.sh LAYER [NAME]...      default: all
set -uo pipefail
cd "$(dirname "$0")/.."
layer=${1:?usage: scripts/layer-mutations.sh LAYER [NAME]...}
shift
source=runtime/$layer
build=build/dev
work=build/mutations/$layer
names=("$@")
[ ${#names[@]} -gt 0 ] || mapfile -t names < <(cd "$source/mutations" && ls ./*.txt | sed 's,^\./,,; s/\.txt$//')
cmake --preset dev >/dev/null && cmake --build --preset dev --target layer_uv layer_sim_world layer_mvcc layer_test >/dev/null || exit 1

# faces/LAYER has the public headers of a layer (cmake/layers.cmake).
faces=(-I"$build/faces/$layer" -I$build/faces/base -I$build/faces/env -I$build/faces/mvcc -I$build/faces/sim_world -I$build/faces/uv)
flags=(-std=gnu11 -O1 -g -w -D_GNU_SOURCE -fsanitize=address,undefined -fno-sanitize-recover=all)
libs=($build/runtime/mvcc/liblayer_mvcc.a $build/sim/world/liblayer_sim_world.a $build/runtime/uv/liblayer_uv.a $build/runtime/env/liblayer_env.a
    $build/runtime/base/liblayer_test.a $build/runtime/base/liblayer_base.a -lcmocka -lxxhash -ljansson -lsodium -luv -lpthread)
rm -rf "$work"
mkdir -p "$work/tests"
for file in "$source"/*_test.c; do
    gcc "${flags[@]}" "${faces[@]}" -I"$source" -c "$file" -o "$work/tests/$(basename "$file" .c).o" || exit 1
done
# Compiles the files without a bug, once for all mutations. try() compiles only the file that its mutation changes.
for file in "$source"/*.c; do
    case $file in *_test.c) continue ;; esac
    gcc "${flags[@]}" "${faces[@]}" -I"$source" -c "$file" -o "$work/$(basename "$file" .c).o" || exit 1
done

# try NAME: prints a row of the table. Returns 1 if no test failed; 2, without a row, if the bug cannot be compiled.
try() {
    local name=$1 dir=$work/$1 why changed objects=() failed='' test_name=''
    luajit tools/mutate.lua "$source/mutations/$name.txt" "$source" "$dir" || return 2
    why=$(sed -n '1s/^# //p' "$source/mutations/$name.txt")
    changed=$(sed -n 's/^file: \(.*\)\.c$/\1/p' "$source/mutations/$name.txt")
    gcc "${flags[@]}" "${faces[@]}" -I"$dir" -c "$dir/$changed.c" -o "$dir/$changed.o" || return 2
    for object in "$work"/*.o; do
        [ "$(basename "$object")" = "$changed.o" ] || objects+=("$object")
    done
    for test in "$work"/tests/*.o; do
        gcc "${flags[@]}" -o "$dir/cases" "$test" "${objects[@]}" "$dir/$changed.o" "${libs[@]}" || return 2
        # Runs the tests in a shell of their own, so that the shell's message about a crash goes to the log.
        timeout 60 sh -c '"$0" || exit 1' "$dir/cases" >"$dir/cases.log" 2>&1 && continue
        test_name=$(grep -m1 -oE '^\[  FAILED  \] [a-z][a-z0-9_]+' "$dir/cases.log" | awk '{ print $4 }')
        # After a crash, the last test that was started is the one that has failed.
        [ -n "$test_name" ] || test_name=$(grep '^\[ RUN' "$dir/cases.log" | tail -1 | awk '{ print $4 }')
        failed="$failed${failed:+, }$test_name"
    done
    printf '| %s | %s | %s |\n' "$name" "$why" "${failed:-**none**}"
    rm -rf "$dir"
    [ -n "$failed" ]
}

printf '| mutation | what it breaks | failed tests, one of each program |\n|---|---|---|\n'
detected=0
for name in "${names[@]}"; do try "$name" && detected=$((detected + 1)); done
echo
echo "mutations of $layer: $detected of ${#names[@]} detected"
[ $detected -eq ${#names[@]} ]
