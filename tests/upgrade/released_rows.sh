#!/usr/bin/env bash
# Opens the stores, backups and repositories that releases have written, and compares all rows with what they held then
# (data/README.md). It needs neither an old program nor the project's history.
#
#   tests/upgrade/released_rows.sh [stores|reopened|backups [RELEASE]...]     default: all
(($# > 0)) || exec "$(dirname "$0")/../lib/side-by-side.sh" "$0" stores reopened backups
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/data-lib.sh
. tests/lib/data-lib.sh
# shellcheck source=../lib/rows-lib.sh
. tests/lib/rows-lib.sh

compare_rows() {
    soon "$f" kv scan --limit 1 || die "$about: no answer: $(tail -n 5 "$tmp"/*.log)"
    rows >"$tmp/rows"
    run 0 sha256sum "$tmp/rows"
    [ "${out%% *}" != "$(<"$folder/digest")" ] || return 0
    failed 'the rows differ'
    if [ -e "$folder/rows.zst" ]; then zstd -dc "$folder/rows.zst" | diff -a - "$tmp/rows"; else tail -n 40 "$tmp/rows"; fi |
        head -n 40 | cut -c1-200
}

# opens ARCHIVE: the rows are read after a second start, so that they have also outlasted what the first one has written
opens() {
    case_of "${1#"$data/"}"
    copy=$(basename "$1" .tar.zst | cut -d- -f1)
    unpack_nodes "$1"
    local version=$current_version option=''
    if ! grep -qx 'min_reader [1-6]' "$nodes"/*/IDENT; then
        version=$(sed -n 's/^min_reader //p' "$nodes"/*/IDENT | uniq)
    elif [ "$copy" = three ]; then # a single store migrates by itself
        option=--migrate
    fi
    start_option=$option start_nodes
    until_does "$f" kv scan --limit 1
    until_says "$version" cluster_version
    run 0 stop_nodes
    start_nodes
    compare_rows
    [[ $1 != *-of-* ]] || { run 0 note opened-by && is "$(basename "${1%/*}")"; }
    [[ $1 != "$folder/three.tar.zst" || ! -d $folder/repository ]] || continues_repository
    run 0 stop_nodes
}

# A copy of the repository takes an incremental backup of the cluster that it was made for.
continues_repository() {
    local repo=$tmp/repository-$release
    cp -r "$folder/repository" "$repo"
    run 0 "$f" backup run "$repo" --key "$folder/test-keys/backup.key" --full-every 36500d
    run 0 "$f" backup verify "$repo" --key "$folder/test-keys/restore.key"
    run 0 "$f" backup list "$repo" --key "$folder/test-keys/backup.key" -o json
    out=$(fields kind state <<<"$out" | xargs) && is 'full ok incremental ok incremental ok'
}

# restore_here OPTION...: the hard rules of the backups ask for other stores than this one, so the policy comes last.
restore_here() {
    local before=$failures
    run 0 patiently restore "${backups[@]}" --ignore-rules "$@"
    ! since 0.3 || run 0 patiently restore "${backups[@]}" --policy
    [ "$failures" = "$before" ] || exit 1 # or each check would wait in vain
}

# restores SOURCE...: into an empty node
restores() {
    case_of "a restore of ${1#"$data/"}"
    copy=restored backups=("$@")
    unpack_nodes "$folder/one.tar.zst"
    start_empty_node "$nodes/one.lua"
    restore_here
    compare_rows
    [ ! -d "$1" ] || restores_earlier_moments
    run 0 stop_nodes
}

restores_earlier_moments() {
    local name first
    first=$("$f" backup list "${backups[@]}" -o json 2>/dev/null | fields time | sed -n 1p)
    run 0 patiently restore "${backups[@]}" --ignore-rules --at "$first" -n late # it was dropped later
    run 0 count late && is 300
    since 0.6 || return 0
    # A moment between the files of changes, with a namespace that no backup has.
    for name in diary passing; do
        run 0 patiently restore "${backups[@]}" --ignore-rules --at "$(note moment)" -n $name --as $name-then
    done
    run 0 snapshot diary-then && is $'a second\ny second\nz second'
    run 0 count passing-then && is 30
    run 0 "$f" backup changes "${backups[@]}" -n diary z --since 2027-01-01T00:00:00Z -o json
    out=$(fields event <<<"$out" | xargs) && is 'put delete'
}

promotes_standby() {
    case_of "the standby of $release"
    copy=restored backups=("$folder/repository" --key "$folder/test-keys/restore.key")
    unpack_nodes "$folder/standby.tar.zst"
    start_nodes
    until_does "$f" store list
    restore_here --promote
    compare_rows
    run 0 stop_nodes
}

replays_capture() {
    case_of "the capture of $release"
    zstd -dc "$folder/capture.zst" >"$tmp/capture"
    run 1 "$f" policy preview --from "$tmp/capture" --set rules.keep.avoid=pluto --replay 24h -o json
    says '"recorded"' && says 'rule reserved cannot be met' # nor could it in the captured cluster
}

counts() { for name in before gone after; do echo $(($(count $name) + $(count $name --cas))); done | xargs; }

# The neighbours of a dropped namespace keep their rows, also after its hidden rows were swept.
sweeps_hidden_rows() {
    local seconds
    case_of "the hidden rows of $release"
    unpack_nodes "$folder/hidden.tar.zst"
    for seconds in 8 0; do
        start_nodes
        until_does "$f" kv scan --limit 1
        run 0 counts && is '320 0 320'
        sleep $seconds
        run 0 stop_nodes
    done
}

shopt -s nullglob
releases=("${@:2}")
[ $# -gt 1 ] || readarray -t releases < <(all_releases)
for release in "${releases[@]}"; do
    folder=$data/$release
    [ -d "$folder" ] || die "there is no data of release $release: see $data/README.md"
    [ -e "$folder/digest" ] || continue
    case $1 in
    stores)
        for archive in "$folder"/{one,three}.tar.zst; do opens "$archive"; done
        ;;
    reopened) # a later release has opened some of the data, which must still have the same rows
        for archive in "$data"/*/{one,three}-of-"$release"-*.tar.zst; do opens "$archive"; done
        [ ! -e "$folder/capture.zst" ] || replays_capture
        [ ! -e "$folder/hidden.tar.zst" ] || sweeps_hidden_rows
        ;;
    backups)
        [ ! -e "$folder/full.backup" ] || restores "$folder"/{full,increment}.backup
        [ ! -d "$folder/repository" ] || restores "$folder/repository" --key "$folder/test-keys/restore.key"
        [ ! -e "$folder/standby.tar.zst" ] || promotes_standby
        ;;
    *) die "there is no part $1" ;;
    esac
done
finish
