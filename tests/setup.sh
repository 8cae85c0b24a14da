# Tests that run nodes source this file first. It changes to the root of the project, and sources lib.sh and expect.sh.
# When the test ends, it kills the nodes and removes $tmp.
#
#   $f          the program `flotilla`
#   clean_up    a test may define this function to end its other processes. It runs before the nodes are killed
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 2
. scripts/lib.sh
need_program
. tests/lib/expect.sh
f=$flotilla

clean_up() { :; }
leave() {
    clean_up
    node_kill
    cluster_kill_all
    rm -rf --one-file-system "$tmp"
}
trap leave EXIT
trap 'exit 130' INT TERM
