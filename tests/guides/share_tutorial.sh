#!/usr/bin/env bash
# Executes docs/guides/share-a-cluster.md.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
# shellcheck source=../lib/tutorial-lib.sh
. tests/lib/tutorial-lib.sh
run_tutorial docs/guides/share-a-cluster.md 14
for pair in quotas/demo:size quotas/reports:rate quotas/shop:priority quotas/tenants:family guards/shop:guard; do
    [ "$(cat "policy/${pair%:*}.lua" "policy/spec/${pair#*:}_spec.lua" | wc -l)" -le 15 ] || die "$pair has more than 15 lines"
done
echo "ok: $blocks blocks of the tutorial"
