#!/usr/bin/env bash
# Finds exported functions of runtime, cli, client and proto that the product does not use. Runs as a test in every build.
#
#   tools/unused.sh BUILD_DIR OBJECT...    the object files of all layers and of the program
#
# The simulators are part of the product; tests, fuzz targets and benchmarks are not. The compiler finds unused static
# functions. unused.txt has the exceptions; one that is not needed is a finding too.
set -euo pipefail
[ $# -gt 1 ] || { echo "usage: tools/unused.sh BUILD_DIR OBJECT..." >&2; exit 2; }
root=$(cd "$(dirname "$0")/.." && pwd)
build=$1
shift

# Prints "function object" for each function that no other object names. flotilla_* is the released C API.
candidates() {
    nm -A -P -g "$@" | awk -v skip=$((${#build} + 2)) '
        { $0 = substr($0, skip); sub(/:$/, "", $1) }
        $1 ~ /^fuzz\/|\/testing\// { next }
        $3 == "U" { used[$2] = 1 }
        $3 == "T" && $1 !~ /^sim\/|\.pb-c\./ && $2 !~ /^(flotilla_|main$)/ { home[$2] = $1 }
        END { for (name in home) if (!(name in used)) print name, home[name] }'
}

# is_used_at_home FUNCTION OBJECT: an inlined call leaves no relocation, and a use in an included table is not in the source.
is_used_at_home() {
    local source=$root/${2%%CMakeFiles/*}${2#*.dir/}
    source=${source%.o}
    [ -e "$source" ] || return 0 # generated
    [ "$(sed -E 's|/\*.*\*/||; s|/\*.*||; /^ +\* /d' "$source" | grep -cw "$1")" -gt 1 ] ||
        readelf -rW "$build/$2" | grep -E " $1( |$)" >/dev/null
}

candidates "$@" | sort | while read -r name object; do
    is_used_at_home "$name" "$object" || echo "$name"
done | awk '
    function say(text) { print "unused: " text; findings++ }
    NR == FNR { if (!/^#/) for (i = 1; i <= NF; i++) excepted[$i] = 1; next }
    $1 in excepted { delete excepted[$1]; next }
    { say("the product does not use " $1 "(): delete it, or move it to the tests") }
    END {
        for (name in excepted)
            say(name "() needs no exception: remove it from tools/unused.txt")
        if (!findings)
            print "unused: no findings"
        exit findings > 0
    }' "$root/tools/unused.txt" -
