#!/usr/bin/env bash
# Installs and removes Flotilla (make install, make uninstall). Each installation contains the list of its files in
# share/flotilla/installed.txt. So it can be removed even after another build, or an installation to another prefix.
set -euo pipefail
cd "$(dirname "$0")/.."
build=${2:-build/release}
prefix=$(realpath -ms "${PREFIX:-/usr/local}")
root=${DESTDIR:-}$prefix
list=$root/share/flotilla/installed.txt
PATH=$PATH:/usr/sbin:/sbin # ldconfig

# Prints the files of this installation, and those of the older one that it replaces, as paths below the prefix.
list_files() {
    local file
    if [ -f "$list" ]; then cat "$list"; fi
    while IFS= read -r file || [ -n "$file" ]; do
        echo "${file#"$prefix"/}"
    done <"$build/install_manifest.txt"
    echo share/flotilla/installed.txt
}

# Lets programs find libflotilla: runs ldconfig if the user is root. If the loader still does not find the library,
# prints the settings with which it does.
show_library() {
    local found
    found=$(find "$root" -name libflotilla.so.0 | head -1)
    if [ -n "${DESTDIR:-}" ] || [ -z "$found" ]; then return; fi
    if [ "$(id -u)" = 0 ]; then ldconfig; fi
    if ldconfig -p | grep -qF "$found"; then return; fi
    echo "The loader does not find libflotilla yet. To use it from here:"
    echo "  export LD_LIBRARY_PATH=${found%/*} PKG_CONFIG_PATH=${found%/*}/pkgconfig LUA_PATH='$prefix/share/lua/5.1/?.lua;;'"
    echo "or run ldconfig as root, with ${found%/*} in /etc/ld.so.conf.d."
}

# Removes the installed files. Then removes the directories that are named after Flotilla, if they are empty.
remove_files() {
    local files dir
    mapfile -t files <"$list"
    rm -fv "${files[@]/#/"$root"/}"
    printf '%s\n' "${files[@]%/*}" | sort -u | while IFS= read -r dir; do
        while [[ $dir == */*flotilla* ]] && rmdir "$root/$dir" 2>/dev/null; do dir=${dir%/*}; done
    done
}

case ${1:-} in
install)
    cmake --install "$build" --prefix "$prefix"
    mkdir -p "${list%/*}"
    list_files | sort -u >"$list.new"
    mv "$list.new" "$list"
    show_library
    ;;
uninstall)
    if [ ! -f "$list" ]; then
        echo "uninstall: $list is missing, so nothing says what to remove. Give the PREFIX and DESTDIR of \"make install\";" \
            "if an older version installed it, run \"make install\" with them once more first." >&2
        exit 1
    fi
    remove_files
    if [ -z "${DESTDIR:-}" ] && [ "$(id -u)" = 0 ]; then ldconfig; fi
    ;;
*)
    echo "usage: scripts/install.sh install|uninstall [BUILD_DIR]" >&2
    exit 2
    ;;
esac
