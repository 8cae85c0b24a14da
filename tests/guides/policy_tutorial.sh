#!/usr/bin/env bash
# Executes docs/guides/placement.md.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
# shellcheck source=../lib/tutorial-lib.sh
. tests/lib/tutorial-lib.sh
run_tutorial docs/guides/placement.md 24

# The guide's last spec is for its rule in another namespace.
rm policy/rules/copies.lua policy/spec/{eu,logs}_spec.lua
sed -i "s/'default'/'crm'/" policy/rules/eu.lua
prints 'flotilla policy test policy' '1 success / 0 failures / 0 errors'
rm policy/spec/crm_spec.lua

# The README shows a rule with its spec.
for file in rules/eu.lua spec/eu_spec.lua; do sed -n "\|^-- $file|,/^\`/ { /^\`/!p }" "$root/README.md" >"policy/$file"; done
prints 'flotilla policy test policy' '1 success / 0 failures / 0 errors'
echo "ok: $blocks blocks of the tutorial"
