# shellcheck shell=bash
# Trees of Debian in folders, for platforms.sh and the tests of the image and the service. They need root.
#
#   tree_new SUITE DIR       makes DIR a copy of a minimal Debian, which is downloaded once
#   tree_run DIR COMMAND...  runs the command in the tree. Its mounts and processes end with it
#
# FLOTILLA_TREES names the folder that keeps the trees, and DEBIAN_MIRROR another mirror than that of apt.
trees=${FLOTILLA_TREES:-$PWD/build/trees}
PATH=$PATH:/usr/sbin:/sbin

apt_mirror() {
    # shellcheck disable=SC2016 # a field of apt
    apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p
}

tree_new() {
    local base=$trees/base-$1
    if [ ! -d "$base" ]; then
        mkdir -p "$trees"
        rm -rf --one-file-system "$base.new"
        unshare --mount debootstrap --variant=minbase "$1" "$base.new" "${DEBIAN_MIRROR:-$(apt_mirror)}" >"$base.log" ||
            die "debootstrap has failed: see $base.log"
        rm "$base.new"/var/cache/apt/archives/*.deb
        mv "$base.new" "$base"
    fi
    cp -a "$base" "$2" || die "could not copy $base"
    # The tree uses the mirror as this machine does.
    apt-config dump Acquire::http Acquire::Check-Date Acquire::Check-Valid-Until Acquire::Languages \
        >"$2/etc/apt/apt.conf.d/mirror"
    echo force-unsafe-io >"$2/etc/dpkg/dpkg.cfg.d/no-sync"
    echo '127.0.0.1 localhost' >"$2/etc/hosts"
}

tree_run() {
    # shellcheck disable=SC2016 # the inner shell expands them
    unshare --mount --pid --fork --kill-child sh -ec '
        mount --bind "$0" "$0"
        mount -t proc proc "$0/proc"
        mount --rbind /dev "$0/dev"
        chroot "$0" env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin HOME=/root LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive "$@"' "$@"
}
