# Shared by the tests of backup repositories. Source it after setup.sh, and set $repo.
# shellcheck shell=bash disable=SC2154,SC2034,SC2119
unset "${!AWS_@}" "${!RCLONE_@}"
export FLOTILLA_BACKUP_KEY=$tmp/keys/backup.key
private=(--key "$tmp/keys/restore.key")
changes=0 restores=0

new_cluster() {
    node_kill
    node_new "$tmp/$1" 'storage = { ballast_bytes = 0 },' >/dev/null && node_start || exit 2
    until_does "$f" store list
}

# load_rows COUNT: values of 1,000 bytes that hardly compress.
load_rows() {
    head -c $(($1 * 750)) /dev/urandom | base64 -w 1000 |
        awk '{ printf "{\"key_text\":\"k%d\",\"value_text\":\"%s\"}\n", NR, $0 }' >"$tmp/rows"
    until_does "$f" kv load "$tmp/rows"
}

# Changes some keys, and notes the time and the digest of all.
change() {
    changes=$((changes + 1))
    run 0 "$f" kv put "new$changes" 'a plain secret'
    run 0 "$f" kv delete "k$changes"
    echo "$(date -u +%FT%T.%3NZ) $("$f" kv dump | sha256sum)" >>"$tmp/states"
}

# listed FILTER: applies a filter of jq to the list.
listed() { "$f" backup list "$repo" -o json | jq -r "$1"; }

# Restores each listed moment, and compares it with the keys of that time.
restore_all() {
    local time before=$restores
    for time in $(listed '.[].time'); do
        restores=$((restores + 1))
        run 0 "$f" restore "$repo" "${private[@]}" --at "$time" -n default --as "copy$restores"
        out=$("$f" kv dump -n "copy$restores" | sha256sum)
        is "$(awk -v time="$time" '$1 <= time { sum = $2 } END { print sum }' "$tmp/states")  -"
    done
    [ $restores -gt "$before" ] || failed 'no moment is listed'
}
