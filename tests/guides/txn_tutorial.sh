#!/usr/bin/env bash
# Executes docs/guides/transactions.md.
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
echo "ok: $blocks blocks of the tutorial"
