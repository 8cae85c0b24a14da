#!/usr/bin/env bash
# Executes the tutorial of docs/redis.md, and the README's lines for redis-cli.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
# shellcheck source=../tutorial-lib.sh
. tests/tutorial-lib.sh
run_tutorial docs/reference/redis.md 2

typed=$(sed -n "s/^redis-cli /&-h $address /p" "$root/README.md")
[ "$(eval "$typed")" = $'1\njobs\nsend mail' ] || die "the README's commands print something else: $typed"
echo "ok: $blocks blocks of the tutorial"
