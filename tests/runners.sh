#!/usr/bin/env bash
# Checks that test.sh, test-deep.sh, soak.sh and test-mutations.sh let no wrong result pass. They run on a small project
# whose programs are shell scripts.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
. tests/lib/expect.sh
trap 'rm -rf "$tmp"' EXIT
unset "${!GIT_@}" # in a git hook they name the real repository
mkdir -p "$tmp"/project/{runtime/sum/mutations,sim/storm,sim/cluster,docs/internals}
cp --parents scripts/{test{,-deep,-mutations},soak,sim-lib}.sh tests/{isolated.sh,slow.txt} tools/{mutate.lua,check_changed.sh} CMakePresets.json "$tmp/project"
cd "$tmp/project" || exit 2
cat >CMakeLists.txt <<'END'
cmake_minimum_required(VERSION 4.4)
project(small NONE)
enable_testing()
foreach(name fuzz_programs sum_sum_test script_reload_soak product node_tests thread_tests)
  add_custom_target(${name} ALL install -D ${CMAKE_SOURCE_DIR}/program bin/${name} BYPRODUCTS bin/${name})
endforeach()
file(WRITE ${CMAKE_BINARY_DIR}/compile_commands.json
     "cc -o runtime/sum/CMakeFiles/sum_sum_test.dir/sum_test.c.o -c /runtime/sum/sum_test.c\",\n")
add_test(good true)
add_test(program ${CMAKE_SOURCE_DIR}/tests/isolated.sh ${CMAKE_SOURCE_DIR}/program)
add_test(sum.sum_test ${CMAKE_BINARY_DIR}/bin/sum_sum_test)
set_tests_properties(sum.sum_test PROPERTIES LABELS "$ENV{SUM_LABEL}")
set_tests_properties(good program PROPERTIES LABELS "unit;long" SKIP_RETURN_CODE 77)
include(more.cmake OPTIONAL)
END
touch sim/{storm,cluster}/mutations.txt docs/internals/traps.md runtime/sum/sum_test.c
echo right >runtime/sum/sum.c
printf '%s\n' '# a wrong sum' 'file: sum.c' '<<<<' right ==== wrong '>>>>' >runtime/sum/mutations/wrong.txt
echo build >.gitignore
git init -q && git add .

program_is() { printf '#!/bin/sh\n%s\n' "$1" >program && chmod +x program; }

# more_tests NAME:LABELS...: gives the project these further tests, which pass.
more_tests() {
    local test
    for test; do
        echo "add_test(${test%:*} true)"
        echo "set_tests_properties(${test%:*} PROPERTIES LABELS \"${test#*:}\")"
    done >more.cmake
}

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

case_of 'make check repeats a test unless it has passed with the same inputs'
quick_check() { SUM_LABEL=unit scripts/test.sh check; }
echo program >>.gitignore # like a .c file, it now counts only through the program that is built from it
program_is true
for passed in 3 0 0; do
    run 0 quick_check
    says "$passed passed"
done
says 'not repeated: 3 tests'
touch data
run 0 quick_check
says '3 passed'
touch other.c
run 0 quick_check
says '2 passed'

case_of 'changed prose repeats only its own checks'
more_tests tidy.tree:tidy
run 0 quick_check
touch README.md
run 0 quick_check
says '1 passed'
says tidy.tree

case_of 'make check builds and runs one layer, and shares its record with the whole check'
rm -r build/dev/bin
program_is 'exit 0'
LAYER=sum run 0 quick_check
says '1 passed'
run 0 ls build/dev/bin
is sum_sum_test
run 0 quick_check
says 'not repeated: 4 tests'
LAYER=summ run 1 quick_check
says 'no tests of "summ". The layers: good program sum'

case_of 'the lanes run each test of a build once'
more_tests node.quick:node node.quick_not:node 'node.timed:node;alone' sim.quick:sim sim.long:sim base.lock:threads
echo '(node|sim).quick' >tests/smoke.txt
printf '#!/bin/sh\n' | tee scripts/lint.sh >tools/check_new_files.sh && chmod +x scripts/lint.sh tools/check_new_files.sh
run 0 scripts/test.sh smoke rest
out=$(sed -n 's/^== lane \(.*\),.*/\1/p; s/.*Test *#[0-9]*: \([a-z]*\.[a-z_]*\) .*/\1/p' <<<"$out" | xargs)
says 'quick alone node.timed system node.quick_not sim sim.long tsan base.lock dev'
run 0 scripts/test.sh --list
is $'smoke release node.quick\nsmoke release sim.quick'

case_of 'a simulation that fails beside the lane system fails the suite'
sed -i 's/sim.long true/sim.long false/' more.cmake
run 1 scripts/test.sh system sim
says 'FAILED: sim.long'
says '2 passed, 1 failed'

case_of 'make test fails if the build lacks the tests of a line in its list'
echo spec.busted >>tests/smoke.txt
run 1 scripts/test.sh smoke
says 'FAILED: no test matches "spec.busted"'
says '2 passed, 1 failed'
more_tests

case_of 'make check repeats a test that has failed'
program_is false
for _ in 1 2; do
    run 1 quick_check
    says 'FAILED: sum.sum_test'
done
echo build >.gitignore
program_is 'exit 77'

case_of 'a deep run without a test fails'
run 1 timeout 60 scripts/test-deep.sh 60 reloads
errs 'no test has run'

case_of 'a deep run ends when nothing is left to do'
program_is true
run 0 timeout 60 scripts/test-deep.sh 60 reloads sanitized-specs
says 'sanitized-specs 1 |'

case_of 'a soak keeps a failing seed with its command, and counts it when it is continued'
soak() { JOBS=2 FLOTILLA=./program scripts/soak.sh "$1"; }
# shellcheck disable=SC2016 # the program expands it
program_is '[ -e healed ] || { touch healed; echo "FAILED: $*"; exit 1; }; sleep 0.1'
run 1 soak 0.0005
failure=$(echo build/soak/*/failed-*.log | cut -d' ' -f1)
says "repeat: $(head -1 "$failure")"
runs=$(wc -l <"${failure%/*}/runs")
run 1 soak 0.0005
run 0 test "$(cut -d' ' -f3 "${failure%/*}/runs" | sort -u | wc -l)" -gt "$runs"
rm healed
run 1 sh -c "$(head -1 "$failure")"
is "$(tail -1 "$failure")"

case_of 'a soak names the marks that never fired'
program_is 'echo "  marks   common 2 rare 0"; sleep 0.1'
run 0 soak 0.0005
out=$(grep fired <<<"$out") && is 'soak: this mark has never fired: rare'

case_of 'a soak fails if all seeds are void'
program_is 'sleep 0.1; exit 3'
run 1 soak 0.0005
says '0 passed, 0 failed'
run 2 soak 1h

case_of 'a soak fails if more than 2 % are unchecked'
program_is 'sleep 0.1; echo "  unchecked 10 of 500 Redis episodes"'
run 0 soak 0.0005
program_is 'sleep 0.1; echo "  unchecked 11 of 500 Redis episodes"'
run 1 soak 0.0005
says 'Redis episodes: FAILED'

case_of 'a soak that is stopped ends its runs, and does not count them'
program_is '[ ! -e passed ] || { touch waits; exec sleep 600; }; touch passed'
JOBS=1 FLOTILLA=./program scripts/soak.sh 1 >soak.out &
until_does test -e waits
kill $!
wait $!
run 0 test $? = 0
run 0 cat soak.out
says '1 passed, 0 failed, 0 void'
rm passed waits soak.out healed
program_is true

case_of 'a mutation is detected only by a test that passes without it'
run 1 scripts/test-mutations.sh
says '**survives**'
program_is false
run 1 scripts/test-mutations.sh
errs 'fails without a mutation'
program_is 'grep right build/mutations/tree/runtime/sum/sum.c'
run 0 scripts/test-mutations.sh
says '0 of 1 survive'

case_of 'a checker is left out only for files that have passed as they are'
check_changed() { printf '%s\n' one 'two words' | tools/check_changed.sh pattern -- grep -H -f pattern; }
echo right | tee pattern one >'two words'
run 0 check_changed
is $'one:right\ntwo words:right'
run 0 check_changed
is ''
echo wrong >one
run 1 check_changed
run 1 check_changed
echo right >one
echo other >pattern
run 1 check_changed

finish
