#!/usr/bin/env bash
# Checks that test.sh, test-deep.sh and test-mutations.sh let no wrong result pass. They run on a small project whose
# programs are shell scripts.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
. tests/expect.sh
trap 'rm -rf "$tmp"' EXIT
unset "${!GIT_@}" # in a git hook they name the real repository
mkdir -p "$tmp"/project/{runtime/sum/mutations,sim/storm,sim/cluster,docs/internals}
cp --parents scripts/test{,-deep,-mutations}.sh tests/{isolated.sh,slow.txt} tools/mutate.lua CMakePresets.json "$tmp/project"
cd "$tmp/project" || exit 2
cat >CMakeLists.txt <<'END'
cmake_minimum_required(VERSION 3.24)
project(small NONE)
enable_testing()
foreach(name fuzz_programs sum_sum_test script_reload_soak)
  add_custom_target(${name} ALL install -D ${CMAKE_SOURCE_DIR}/program bin/${name})
endforeach()
add_test(good true)
add_test(program ${CMAKE_SOURCE_DIR}/tests/isolated.sh ${CMAKE_SOURCE_DIR}/program)
set_tests_properties(good program PROPERTIES LABELS "unit;long" SKIP_RETURN_CODE 77)
END
touch sim/{storm,cluster}/mutations.txt docs/internals/traps.md runtime/sum/sum_test.c
echo right >runtime/sum/sum.c
printf '%s\n' '# a wrong sum' 'file: sum.c' '<<<<' right ==== wrong '>>>>' >runtime/sum/mutations/wrong.txt
echo build >.gitignore
git init -q && git add .

program_is() { printf '#!/bin/sh\n%s\n' "$1" >program && chmod +x program; }

case_of 'a test that fails once, or is killed, fails the suite'
for body in '[ -e tried ] || { touch tried; exit 1; }' 'kill -KILL $$'; do
    program_is "$body"
    run 1 scripts/test.sh dev
    says 'FAILED: program'
    says '1 passed, 1 failed, 0 skipped'
done

case_of 'the summary names what is skipped'
program_is 'echo "SKIP: no disk"; exit 77'
run 0 scripts/test.sh dev
says 'skipped in program: no disk'
says '1 passed, 0 failed, 1 skipped'

case_of 'a deep run without a test fails'
run 1 timeout 60 scripts/test-deep.sh 60 reloads
errs 'no test has run'

case_of 'a deep run ends when nothing is left to do'
program_is true
run 0 timeout 60 scripts/test-deep.sh 60 reloads sanitized-specs
says 'sanitized-specs 1 |'

case_of 'a mutation is detected only by a test that passes without it'
run 1 scripts/test-mutations.sh
says '**survives**'
program_is false
run 1 scripts/test-mutations.sh
errs 'fails without a mutation'
program_is 'grep right build/mutations/tree/runtime/sum/sum.c'
run 0 scripts/test-mutations.sh
says '0 of 1 survive'

finish
