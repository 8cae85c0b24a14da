#!/usr/bin/env bash
# Executes docs/guides/procedures.md, and the procedure of the README.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
# shellcheck source=../lib/tutorial-lib.sh
. tests/lib/tutorial-lib.sh
run_tutorial docs/guides/procedures.md 13

# save_block PAGE FILE: saves the block of Lua whose first line names that file of the app
save_block() { sed -n "\|^-- .*$2|,/^\`/ { /^\`/!p }" "$root/$1" >"shop/$2"; }
save_block README.md procedures/reserve.lua
prints 'flotilla app test shop' '2 successes / 0 failures / 0 errors'
echo "ok: $blocks blocks of the tutorial"
