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
echo "ok: $blocks blocks of the tutorial"
