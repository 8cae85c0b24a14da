#!/usr/bin/env bash
# Unpacks the Debian package, and executes docs/guides/policy-changes.md with it.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
# shellcheck source=../lib/tutorial-lib.sh
. tests/lib/tutorial-lib.sh
# Compression and the search for libraries and dependencies are slow, and tests/packaging/package.sh checks them.
cpack --config "$(dirname "$flotilla")/../CPackConfig.cmake" -B "$work/packages" -D CPACK_COMPONENTS_ALL=server \
    -D CPACK_DEBIAN_PACKAGE_SHLIBDEPS=OFF -D CPACK_DEBIAN_PACKAGE_GENERATE_SHLIBS=OFF \
    -D CPACK_DEBIAN_COMPRESSION_TYPE=none >cpack.log 2>&1 || die "cpack failed: $(tail -3 cpack.log)"
dpkg -x packages/flotilla_*.deb . || die 'the package cannot be unpacked'
PATH=$work/usr/bin:$PATH
export FLOTILLA_STORAGE_SEGMENT_BYTES=4MiB FLOTILLA_STORAGE_BALLAST_BYTES=0 # or each node writes 256 MiB first
run_tutorial docs/guides/policy-changes.md 11
reads=$(grep -c customer client.log)
[ "$reads" -ge 10 ] || die "the client has read only $reads keys"
echo "ok: $blocks blocks of the tutorial, with $reads writes and reads"
