#!/usr/bin/env bash
# Checks the order of the parts of runtime/node. Runs as a test in every build.
#
#   tools/node_order.sh OBJECT...    the object files of the layer
#
# The order is the table "Parts of a node" in ARCHITECTURE.md. A part is a folder that the table names, or else a file.
# 1. Every part is in the table, and uses only symbols of parts in the rows below it.
# 2. The parts below `monitoring` do not include parts.h: they get what they use as arguments.
set -euo pipefail
[ $# -gt 0 ] || { echo "usage: tools/node_order.sh OBJECT..." >&2; exit 2; }
root=$(cd "$(dirname "$0")/.." && pwd)

{
    # shellcheck disable=SC2016 # the backticks are those of Markdown
    sed -n '/^## Parts of a node/,/^## [^P]/s/^| \(`[^|]*\)|.*/row \1/p' "$root/ARCHITECTURE.md" | tr -d '`,'
    nm -A -P -g "$@" | sed 's|.*/layer_node\.dir/\(\./\)*|symbol |' | grep -v '^symbol web_files' # the embedded page is only data
    cd "$root/runtime/node"
    grep -rl --include='*.[ch]' --exclude='*_test.c' '#include "parts.h"' -- * | sed 's/^/includes /'
} | awk '
    function part(path, folder) {
        folder = path
        sub(/\/.*/, "/", folder)
        sub(/\.(c.*|h)$/, ".c", path)
        return (folder in row) ? folder : path
    }
    function say(text) { print "node_order: " text; findings++ }
    $1 == "row" { rows++; for (i = 2; i <= NF; i++) row[$i] = rows }
    $1 == "symbol" { seen[part($2)] = 1; if ($4 == "U") uses[$2, $3] = 1; else home[$3] = part($2) }
    $1 == "includes" && row[part($2)] > row["monitoring/"] { say($2 " includes parts.h: pass it what it uses") }
    END {
        for (p in seen)
            if (!row[p])
                say(p " is missing in the table \"Parts of a node\" of ARCHITECTURE.md")
        for (use in uses) {
            split(use, u, SUBSEP)
            from = part(u[1])
            if ((u[2] in home) && home[u[2]] != from && row[home[u[2]]] <= row[from])
                say(u[1] " uses " u[2] " of " home[u[2]] ", which is not below " from)
        }
        if (!findings)
            print "node_order: no findings"
        exit findings > 0
    }'
