#!/usr/bin/env bash
# Executes docs/guides/transactions.md.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
# shellcheck source=python-lib.sh
. tests/python-lib.sh
# shellcheck source=tutorial-lib.sh
. tests/tutorial-lib.sh
run_tutorial docs/guides/transactions.md 11
echo "ok: $blocks blocks of the tutorial"
