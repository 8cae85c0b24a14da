#!/usr/bin/env bash
# Runs the tour (scripts/demo.sh). Then runs the commands that it prints at its end, unchanged and in a new shell.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

case_of 'the tour'
run 0 scripts/demo.sh
says 'at Europe/: the scope of a rule begins or ends there'
says 'is forbidden by rule europe'
says 'Europe/                      ·      ·      ★      ●      ●' # only in Europe, and led by Frankfurt
says '██████████ 100%'
says 'has a load of'
[ "$(grep -c 'store 2 is forbidden by rule' "$tmp/out")" = 1 ] || failed "it shows a decision twice: $out"
says 'rules/europe.lua:3: a rule has no field "may_hodl"'
says $'rpop jobs\n    send-mail'
says 'tickets at 10'
says 'tickets at 12'
says 'exactly what the buyers have paid'
sed -n '/^The tour is over/,$s/^  //p' "$tmp/out" >"$tmp/commands"
[ "$(grep -c ^flotilla "$tmp/commands")" = 4 ] || failed "it ends with four commands to try: $out"

case_of 'the commands that it ends with'
{ echo 'set -e' && sed 's/^flotilla/echo ----; &/' "$tmp/commands"; } >"$tmp/typed"
run 0 env PATH=/usr/bin:/bin bash "$tmp/typed"
# answer N: prints the output of command N. A line "----" comes before the output of each command.
answer() { awk -v n="$1" '/^----$/ { i++; next } i == n' "$tmp/out"; }
# answers N PATTERN COUNT: checks that exactly COUNT lines in the output of command N match PATTERN
answers() {
    checks=$((checks + 1))
    [ "$(answer "$1" | grep -c -- "$2")" = "$3" ] || failed "command $1 prints $(answer "$1"), not $3 times $2"
}
answers 1 '+13:00 *2011-12-30' 1 # Samoa moved across the date line
answers 2 ' offset ' 5
answers 3 ' yes$' 4
answers 4 '+13:00' 0 # command 4 asks for what was known before Samoa moved
answers 4 '-11:00 *1950-01-01' 1
for ((i = 0; i < 100; i++)); do
    pgrep -f "$PWD/build/demo/[1-5].lua" >/dev/null || break
    sleep 0.1
done
[ $i -lt 100 ] || failed 'the nodes outlive the shell that has started them'

finish
