#!/usr/bin/env bash
# Installs the Python client with pip from a git URL. Runs its tests and the code of its manual against a node.
# Arguments go to unittest: tests/clients/python.sh -k Watches
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/python-lib.sh
. tests/lib/python-lib.sh

case_of 'pip'
git init -q "$tmp/repository" # a clone would lack the changes that are not committed
cp -r --parents pyproject.toml LICENSE client/python "$tmp/repository"
git -C "$tmp/repository" add .
git -C "$tmp/repository" -c user.name=test -c user.email=test@localhost -c commit.gpgsign=false commit -q -m client
PYTHONPATH=$tmp/installed
run 0 python3 -m pip install --no-index --no-build-isolation --no-cache-dir --target "$PYTHONPATH" "git+file://$tmp/repository"
run 1 env FLOTILLA_LIBRARY="$tmp/none.so" python3 -c 'import flotilla'
errs 'install the package libflotilla0'

node_new "$tmp/node" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," || die 'init failed'
# shellcheck disable=SC2119
node_start || die 'the node did not start'

case_of 'the manual'
run 0 python3 -c "$(awk '/^```/ { code = /python/; next } code' docs/reference/python-client.md)"
says "put b'config/colour' b'blue'"

case_of 'the tests'
NODE_PID=$pid python3 -X dev -m unittest discover -v -s client/python/tests "$@" || failed 'see above'
finish
