#!/usr/bin/env bash
# Unpacks the Debian package, and executes docs/guides/policy-changes.md with it.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
# shellcheck source=../lib/tutorial-lib.sh
. tests/lib/tutorial-lib.sh
# The search for libraries and dependencies is slow, and tests/packaging/package.sh checks it.
cpack --config "$(dirname "$flotilla")/../CPackConfig.cmake" -B "$work/packages" -D CPACK_COMPONENTS_ALL=server \
    -D CPACK_DEBIAN_PACKAGE_SHLIBDEPS=OFF -D CPACK_DEBIAN_PACKAGE_GENERATE_SHLIBS=OFF >cpack.log 2>&1 ||
    die "cpack failed: $(tail -3 cpack.log)"
dpkg -x packages/flotilla_*.deb . || die 'the package cannot be unpacked'
PATH=$work/usr/bin:$PATH
run_tutorial docs/guides/policy-changes.md 11
reads=$(grep -c customer client.log)
[ "$reads" -ge 10 ] || die "the client has read only $reads keys"
echo "ok: $blocks blocks of the tutorial, with $reads writes and reads"
