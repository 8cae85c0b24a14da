#!/usr/bin/env bash
# Links a built program again, with the RocksDB of Debian 13, and runs it. The copy stays for other tests:
#
#   tests/newer_rocksdb.sh PROGRAM [ARGUMENT]...
#
#   tests/newer_rocksdb.sh build/release/bin/flotilla --version
#   FLOTILLA=build/release/rocksdb-9.10/flotilla tests/disk/run.sh 1-30
#
# RocksDB is that of $ROCKSDB_PREFIX, or else micromamba installs conda-forge's into build/rocksdb-9.10.
set -euo pipefail
version=9.10
program=$(realpath "${1:?usage: tests/newer_rocksdb.sh PROGRAM [ARGUMENT]...}")
build=${program%/bin/*} name=${program##*/}
prefix=$(realpath -m "${ROCKSDB_PREFIX:-$(dirname "$0")/../build/rocksdb-$version}")
library=$prefix/lib/librocksdb.so copy=$build/rocksdb-$version/$name

missing() {
    [ "${FLOTILLA_STRICT:-}" != 1 ] || { echo "FAILED: $*" && exit 1; }
    echo "SKIP: $*"
    exit 77
}

install_rocksdb() {
    [ -z "${ROCKSDB_PREFIX:-}" ] || missing "there is no $library"
    command -v micromamba >/dev/null || missing "there is no micromamba that could install RocksDB $version"
    micromamba create -q -y -p "$prefix" --override-channels -c conda-forge "rocksdb=$version=*default" ||
        missing "micromamba could not install RocksDB $version"
}

mkdir -p "${copy%/*}"
{ flock 9 && { [ -e "$library" ] || install_rocksdb; }; } 9<"${copy%/*}" # tests run side by side

link=$(ninja -C "$build" -t commands -s "bin/$name" | sed -E "s| -o bin/$name | -o '$copy' |
    s#[^ ]*(librocksdb\.(a|so)|-lrocksdb)#'$library' -Wl,-rpath,'$prefix/lib',--allow-shlib-undefined#")
[[ $link = *"$copy"*"$library"* ]] || { echo "FAILED: $name is not linked with RocksDB" && exit 1; }
(cd "$build" && sh -c "$link")
echo "$name with $(basename "$(realpath "$library")")"
exec "$copy" "${@:2}"
