#!/usr/bin/env bash
# Executes docs/guides/transactions.md, and the README's console session and client program.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
# shellcheck source=../lib/python-lib.sh
. tests/lib/python-lib.sh
# shellcheck source=../lib/tutorial-lib.sh
. tests/lib/tutorial-lib.sh
run_tutorial docs/guides/transactions.md 11

# readme_block KIND: prints the README's code block of that kind
readme_block() { sed -n "/^\`\`\`$1/,/^\`/ { /^\`/!p }" "$root/README.md"; }

rm -r data
flotilla init --config node.lua || die 'could not create a node for the README'
flotilla start --config node.lua >node.log 2>&1 &
prints 'flotilla region find k1' 'leader'
grep -E '^flotilla (kv|txn|namespace) ' "$root/README.md" | bash -e || die 'a command of the README has failed'
output=$(readme_block console | sed -n 's/^flotilla> //p' | flotilla console) || die "the README's console session has failed"
[[ -n $output && $output = "$(readme_block console | grep -v '^flotilla> ')" ]] || die "the README's console session prints: $output"
output=$(readme_block python | python3)
[ "$output" = '70 30' ] || die "the README's program prints: $output"
echo "ok: $blocks blocks of the tutorial"
