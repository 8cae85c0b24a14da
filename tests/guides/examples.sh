#!/usr/bin/env bash
# Executes the section "Example" of reference pages, each against a new single node.
#
#   tests/guides/examples.sh [NAME]...      such as watch for docs/reference/watch.md; default: all that have one
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
# shellcheck source=../lib/python-lib.sh
. tests/lib/python-lib.sh
# The C and Lua examples use the client of this tree as if it were installed.
export CPATH=$PWD/client/include LUA_PATH="$PWD/client/lua/?.lua;;"
export LIBRARY_PATH=${FLOTILLA_LIBRARY%/*} LD_LIBRARY_PATH=${FLOTILLA_LIBRARY%/*}

run_example() (
    # shellcheck source=../lib/tutorial-lib.sh
    . tests/lib/tutorial-lib.sh
    cat >node.lua <<CONFIG
return {
  data_dir = 'data', address = '$address:7700', storage = { ballast_bytes = 0, segment_bytes = '4MiB' },
  http = { address = '$address:7780', data_api = true }, redis = { address = '$address:7779' },
}
CONFIG
    flotilla init --config node.lua >/dev/null || die 'could not create a node'
    flotilla start --config node.lua >node.log 2>&1 &
    export FLOTILLA_ENDPOINT=$address:7700
    prints 'flotilla store list' ' up '
    run_tutorial "docs/reference/$1.md" 1
    echo "ok: $blocks blocks of $1.md"
)

pages=("$@") status=0
[ $# -gt 0 ] || mapfile -t pages < <(grep -lx '## Example' docs/reference/*.md | xargs basename -s .md)
[ ${#pages[@]} -gt 0 ] || die 'no page has an example'
for page in "${pages[@]}"; do
    run_example "$page" || { echo "FAILED: the example of $page.md" && status=1; }
done
exit $status
