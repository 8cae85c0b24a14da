#!/usr/bin/env bash
# Executes docs/guides/job-queue.md, and the README's lines for redis-cli.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
# shellcheck source=../lib/tutorial-lib.sh
. tests/lib/tutorial-lib.sh
PATH=$(dirname "$flotilla"):/usr/bin:$PATH # Debian's python3 has RQ
run_tutorial docs/guides/job-queue.md 14

echo "return { data_dir = 'alone', address = '$address:7700', http = { address = '$address:7780' },
  redis = { address = '$address:7779' } }" >alone.lua
flotilla init --config alone.lua || die 'the node for the README cannot be made'
flotilla start --config alone.lua >alone.log 2>&1 &
prints "flotilla -e $address:7700 namespace create redis --mode redis" 'name  redis'
typed=$(sed -n "s/^redis-cli /&-h $address /p" "$root/README.md")
[ "$(eval "$typed")" = $'1\njobs\nsend mail' ] || die "the README's commands print something else: $typed"
echo "ok: $blocks blocks of the tutorial"
