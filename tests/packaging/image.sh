#!/usr/bin/env bash
# Builds packaging/Dockerfile with buildah, and runs the command and the health check of the image as its user.
# The base image is made with debootstrap, so no registry is needed.
# shellcheck source=../lib/platform-lib.sh
. "$(dirname "$0")/../lib/platform-lib.sh"
need debootstrap buildah jq ip
export BUILDAH_ISOLATION=chroot BUILDAH_FORMAT=docker # the format of OCI has no health check
storage=(--root "$tmp/images" --runroot "$tmp/run" --storage-driver vfs)
buildah() { command buildah "${storage[@]}" "$@"; }
setting() { buildah inspect --type image flotilla | jq -r ".Docker.config | $1"; }

case_of 'the base image'
tree_new "$suite" "$tmp/tree"
can buildah from --name base scratch
run 0 buildah add base "$tmp/tree" /
can buildah run base true
run 0 buildah commit --rm base base

case_of 'the image'
run 0 buildah build --pull-never --build-arg BASE=localhost/base -f packaging/Dockerfile -t flotilla "$packages"
run 0 buildah from --pull-never --name node flotilla
((failures == 0)) || exit 1
run 0 buildah run node id -u
is 7700
start=$(setting '.Entrypoint + .Cmd | @sh')
health=$(setting '.Healthcheck.Test[1:] | @sh')

# with_node COMMAND: starts the node in a network of its own, runs the command when it is healthy, and stops the node.
with_node() {
    unshare --net sh -c 'ip link set lo up && exec "$@"' sh \
        buildah "${storage[@]}" run -v "$tmp/volume:/var/lib/flotilla" \
        --env FLOTILLA_ADVERTISE_ADDRESS=127.0.0.1:7700 node timeout 120 sh -ec "
        [ -d /var/lib/flotilla/data ] || flotilla init --config /etc/flotilla/node.lua >&2
        $start >&2 &
        until $health >/dev/null 2>&1; do kill -0 \$!; sleep 0.2; done
        $1 || echo failed
        kill \$!
        wait \$!"
}

case_of 'a node keeps its data in the volume'
install -d -o 7700 -g 7700 "$tmp/volume"
run 0 with_node 'flotilla -e 127.0.0.1:7700 kv put greeting hello'
run 0 with_node 'flotilla -e 127.0.0.1:7700 kv get greeting'
is hello
run 0 test -d "$tmp/volume/data"
finish
