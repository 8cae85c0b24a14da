#!/usr/bin/env bash
# Executes docs/guides/upgrade.md on three hosts, which docs/guides/cluster.md has set up with the last release. That is
# built from the project's history, once, and put into a copy of the present package.
# shellcheck source=../lib/hosts-lib.sh
. "$(dirname "$0")/../lib/hosts-lib.sh"
build_released "$(last_release)"
make_packages "$tmp/present"
repack "$tmp"/present/flotilla_*.deb "$(last_release).0" "$released" "$tmp/packages"
for i in 1 2 3; do host_new $i; done
run_guide cluster
guide_command 1 'flotilla policy new policy'
guide_command 1 'flotilla policy push policy --no-preview'
for i in 1 2 3; do cp "$tmp"/present/flotilla_*.deb "$tmp/host$i/root/"; done
run_guide upgrade
hosts_end
