# shellcheck shell=bash
# Lets a test run Python programs with the client and the library of this tree. Source it after setup.sh.
export FLOTILLA_LIBRARY=${FLOTILLA_LIBRARY:-$(dirname "${flotilla:?}")/../lib/libflotilla.so}
export PYTHONPATH=$PWD/client/python PYTHONDONTWRITEBYTECODE=1
unset PYTHONUNBUFFERED # print would write each word by itself, and a test could read half a line
PATH=/usr/bin:$PATH # Debian's python3, for which scripts/deps.sh installs modules
programs=()

# start NAME ARGUMENT...: runs python3 in the background, with its output in $tmp/NAME
start() {
    python3 "${@:2}" >"${tmp:?}/$1" 2>&1 &
    programs[$!]=$!
}

# ends PID [SIGNAL]: waits for such a program, and returns its exit code
ends() {
    [ $# = 1 ] || kill "-$2" "$1"
    unset "programs[$1]"
    wait "$1"
} 2>/dev/null

clean_up() {
    local program
    for program in "${programs[@]}"; do ends "$program" KILL; done
}
