#!/usr/bin/env bash
# Installs the product, and executes the tutorial of docs/policy-changes.md with it.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
# shellcheck source=tutorial-lib.sh
. tests/tutorial-lib.sh
cmake --install "$(dirname "$flotilla")/.." --prefix "$work/usr" --component server >install.log 2>&1 ||
    die "the installation failed: $(tail -3 install.log)"
PATH=$work/usr/bin:$PATH
run_tutorial docs/policy-changes.md 8
reads=$(grep -c customer client.log)
[ "$reads" -ge 10 ] || die "the client has read only $reads keys"
echo "ok: $blocks blocks of the tutorial, with $reads writes and reads"
