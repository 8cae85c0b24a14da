#!/usr/bin/env bash
# Executes docs/guides/overload.md.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
# shellcheck source=../lib/tutorial-lib.sh
. tests/lib/tutorial-lib.sh
run_tutorial docs/guides/overload.md 6
echo "ok: $blocks blocks of the tutorial"
