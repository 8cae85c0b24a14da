#!/usr/bin/env bash
# A repository of backups in a folder: keys, damage, retention, locks, a kill before each step, and a lost cluster.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/repository-lib.sh
. tests/lib/repository-lib.sh
repo=$tmp/repo stopped=''
clean_up() { [ -z "$stopped" ] || kill -9 "$stopped"; }
back_up() { run "$1" "$f" backup run "$repo" --file-size 100KiB "${@:2}"; }
spoil() { printf 'spoiled!' | dd of="$1" bs=1 seek=200 conv=notrunc status=none; }
new_cluster first
load_rows 800

case_of 'keys and options'
run 0 "$f" backup init "$repo" --keys "$tmp/keys"
run 1 "$f" backup init "$repo" --keys "$tmp/other-keys" && errs 'a repository already'
run 0 "$f" backup init "$tmp/other" --keys "$tmp/other-keys"
mkdir "$tmp/half" && touch "$tmp/half/00000007-20260101T000000Z-aabbccdd.data.0"
run 1 "$f" backup init "$tmp/half" --keys "$tmp/half-keys" && errs 'if it is a copy'
back_up 1 --key "$tmp/other-keys/backup.key" && errs 'not the key'
sed 's/^recipient ......../recipient 00000000/' "$FLOTILLA_BACKUP_KEY" >"$tmp/key"
back_up 1 --key "$tmp/key" && errs 'not the key'
back_up 1 --key "$tmp/rows" && errs 'no key of a repository'
for option in --keep=7 --keep=0s --keep-daily=0 --file-size=1B; do back_up 2 $option; done
for name in s3:vault s3:/vault; do run 2 env -C "$tmp" "$f" backup init $name && errs s3://BUCKET; done
run 2 "$f" backup create "$repo" && errs 'flotilla backup run'
run 1 "$f" backup run "$tmp/keys" && errs 'no repository'
run 1 "$f" restore "$repo" "${private[@]}" && errs 'no backup yet'
run 0 "$f" backup list "$repo" -o json && is '[]'
run 1 "$f" backup status

case_of 'full, then incremental'
echo mine >"$repo/notes.txt"
for kind in full incremental incremental; do change && back_up 0 && errs "$kind backup is due"; done
run 1 grep -rq 'FKB1\|a plain secret' "$repo"
run 1 "$f" restore "$repo" && errs 'cannot read backups'
run 1 "$f" restore "$repo" "${private[@]}" --at -1d && errs 'no backup is that old'
run 0 "$f" backup verify "$repo" "${private[@]}" && errs '3 backups are whole; the rows'
run 0 "$f" backup show "$repo" "${private[@]}"
run 0 "$f" backup status && says "$repo"
cp -r "$repo" "$tmp/old-copy"
grep -v ^checksums "$FLOTILLA_BACKUP_KEY" >"$tmp/key"
back_up 0 --key "$tmp/key" && errs 'lacks the key of the checksums'
back_up 0 --alert-after 1ms && errs 'full backup is due'

case_of 'the cluster remembers'
node_kill && node_start --log-level info
until_says 'The last good backup' "$f" cluster alerts
until_says flotilla_pd_backup_age_seconds "$f" metrics
run 1 "$f" backup status

case_of 'retention keeps the last backup that is whole'
spoil "$repo/$(listed '.[-1].name').data.3"
run 1 "$f" restore "$repo" "${private[@]}" -n default --as never && errs 'were changed'
run 1 "$f" backup prune "$repo" --keep 1ms && errs 'No backup was deleted'
run 1 "$f" restore "$repo" "${private[@]}" && errs "give --at $(listed '.[3].name')"
run 1 "$f" backup verify "$repo" && errs '1 of 5'
back_up 0 && errs 'full backup is due'

case_of 'a run reads what it builds on'
spoil "$repo/$(listed '.[-1].name').data.3"
back_up 0 && errs 'a full backup is due: the last one needs'
run 0 "$f" backup status -o json && says '"checked"'
rm "$repo/$(listed '.[-1].name').data.1"
run 0 listed '.[-1].state' && is 'file 1 is missing'
spoil "$repo/$(listed '.[-1].name').manifest"
run 0 listed '.[-1].state' && is 'its manifest was changed'
back_up 0 --keep-daily 1 --dry-run && errs 'would delete'
back_up 0 && errs 'its rows are unknown'
run 0 "$f" backup prune "$repo" --keep-daily 1
run 0 listed '[.[].state] | join(",")' && is 'its files were changed,its manifest was changed,ok' # the second may need the first
rm "$repo/$(listed '.[0].name')".* "$repo/$(listed '.[1].name')".*

case_of 'old files come back'
cp "$tmp"/old-copy/00000001* "$repo"
cp "$repo"/00000001*.manifest "$repo/00000009-20200101T000000Z-00.manifest"
run 0 listed '.[-1].state' && is 'its manifest was changed'
rm -r "$repo" && mv "$tmp/old-copy" "$repo"
back_up 0 && errs 'replaced by an older copy'

case_of 'locks of other machines'
touch "$repo/lock-00-00-1"
back_up 1 && errs 'another run'
touch -d '-11 minutes' "$repo/lock-00-00-1" && touch "$repo/lock-00-00-1.alive-1"
back_up 1
touch -d '-11 minutes' "$repo/lock-00-00-1.alive-1"
back_up 0

# traced CALL:ACTION: a full backup that replaces all others, with a fault.
traced() { strace -o "$tmp/trace" -e trace="${1%%:*}" -e inject="$1" "$f" backup run "$repo" --full --keep-daily 1; }
if strace -o /dev/null true 2>/dev/null; then
    for fault in 137:signal=KILL:when={1..13} 3:error=ENOSPC:when={1,3,7,8} 130:signal=INT:when={2,4}; do
        case_of "a sync with ${fault#*:}"
        run "${fault%%:*}" traced "fsync:${fault#*:}"
        run 0 "$f" backup verify "$repo" "${private[@]}"
        back_up 0 --keep-daily 1
    done

    case_of 'a stalled run loses its lock'
    traced fsync:signal=STOP:when=8 2>"$tmp/stalled" & # the manifest has just got its name
    job=$!
    until_says 'stopped by' cat "$tmp/trace"
    lock=$(echo "$repo"/lock-*) && stopped=${lock##*-}
    back_up 1 && errs 'another run'
    touch -d '-11 minutes' "$lock"
    back_up 0
    kill -CONT "$stopped" && stopped=''
    run 3 wait $job
    run 0 "$f" backup verify "$repo"
else
    echo 'SKIP: faults at each step need strace'
fi
change && back_up 0
run 0 find "$repo" -name 'lock*' -o -name '*.partial' -o -name notes.txt && is "$repo/notes.txt"

case_of 'only restore.key is left'
rm "$FLOTILLA_BACKUP_KEY" "$repo/repository.manifest"
new_cluster second
run 0 "$f" restore "$repo" "${private[@]}"
run 0 "$f" kv get "new$changes"
run 0 "$f" backup init "$repo" --keys "$tmp/keys"
restore_all
back_up 1 && errs 'another cluster'
back_up 0 --new-cluster && errs 'full backup is due' && errs 'stays 30 days longer'
finish
