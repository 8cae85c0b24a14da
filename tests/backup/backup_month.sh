#!/usr/bin/env bash
# An old repository in a mock of S3: a command asks only for the change files that it needs, and doubt deletes nothing.
# shellcheck disable=SC2119,SC2034 source=../setup.sh
. "$(dirname "$0")/../setup.sh"
command -v rclone >/dev/null || { echo 'SKIP: no rclone' && exit 77; }
repo=s3://vault/shop files=$tmp/s3/vault/shop mock=''
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
clean_up() { stop mock; }

port=$(free_port)
export AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b AWS_ENDPOINT_URL=http://127.0.0.1:$port AWS_EC2_METADATA_DISABLED=true
python3 tests/lib/s3_mock.py "$port" "$tmp/s3" "$tmp" 2>"$tmp/mock.log" &
mock=$!
cluster_run "$tmp" 1 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
run 0 "$f" backup init "$files" --keys "$tmp/keys"
until_does "$f" kv put other 1
run 0 "$f" backup run "$files"
first_ms=$(python3 tests/lib/age_repository.py "$files" "$tmp/keys/backup.key" 8 600 24) || die 'no repository'
folders=("$files"/changes/*) # 48 a day, with three files each
until_does curl -s --noproxy '*' "$AWS_ENDPOINT_URL"

# middle_of N: a time in this folder, after its first file
middle_of() { date -u -d "@$(((first_ms / 1800000 + $1) * 1800 + 1200))" +%FT%TZ; }
# asks KIND LEAST MOST: so many requests of this kind were about the changes
asks() {
    local count
    count=$(grep -c "^$1 .*/changes/" "$tmp/requests")
    ((count >= $2 && count <= $3)) || failed "$count times $1, not $2 to $3"
}
# restores N [REPOSITORY]: the time in this folder has its value
restores() {
    : >"$tmp/requests"
    run 0 "$f" restore "${2:-$repo}" --at "$(middle_of "$1")" -n default --as "n$((++restored))"
    run 0 "$f" kv get -n "n$restored" k && is $(((first_ms / 1800000 + $1) * 1800000))
}
restored=0

case_of 'a restore lists from its backup to a day after its time, and reads its files in parallel'
echo 0.2 >"$tmp/delay"
restores 60 # 12 folders after the second backup
asks LIST 60 120
asks GET 66 80
run 0 grep -q '^GET [3-7] ' "$tmp/requests"
run 1 grep -qE '^GET ([89]|[0-9]{2,}) ' "$tmp/requests"
rm "$tmp/delay"

case_of 'so does a search'
: >"$tmp/requests"
run 0 "$f" backup changes $repo k --since "$(middle_of 50)" --until "$(middle_of 52)" -o json
out=$(jq -s 'flatten | length' <<<"$out") && is 2
asks LIST 50 90
asks GET 9 17

case_of 'a folder that cannot be listed is no gap, and nothing in it is deleted'
echo "^LIST .*${folders[20]##*/}" >"$tmp/refused"
run 3 "$f" backup list $repo && errs 'could not list'
run 3 "$f" restore $repo --at "$(middle_of 30)" -n default --as never && errs 'could not list'
run 3 "$f" backup prune "$repo" --keep 6d && errs 'could not list'
run 0 find "${folders[20]}" -type f -printf x && is xxx
rm "$tmp/refused"

case_of 'a file that cannot be read is not marked'
lost=("${folders[110]}"/*)
echo "^GET .*${lost[1]##*/}" >"$tmp/refused"
run 3 "$f" restore $repo --at "$(middle_of 112)" -n default --as never && errs "${lost[1]##*/} may be whole"
run 0 find "$files" -name '*.damaged' && is ''
rm "$tmp/refused"

case_of 'a corrupt file is named, also if it cannot be marked'
printf 'other bytes' | dd of="${lost[1]}" bs=1 seek=100 conv=notrunc status=none
echo '^PUT' >"$tmp/refused"
run 1 "$f" restore $repo --at "$(middle_of 112)" -n default --as never && errs "${lost[1]##*/} was changed"
rm "$tmp/refused"
run 1 "$f" backup verify "$files" && errs "${lost[1]##*/} was changed"
restores 109 "$files"

case_of 'a missing file or folder is named'
lost=("${folders[160]}"/*)
rm -r "${lost[1]}" "${folders[300]}"
run 0 "$f" backup list $repo
out=$(grep -c 'is missing' <<<"$err")
is 2
run 1 "$f" restore "$files" --at "$(middle_of 170)" -n default --as never && errs "$(basename "${lost[1]}" | cut -d - -f 2)-* is missing"

case_of 'retention lists only what has expired'
: >"$tmp/requests"
run 0 "$f" backup prune "$files" --keep 2d && errs 'deleted the changes'
run 0 test ! -e "${folders[238]}"
run 0 "$f" backup prune $repo --keep 2d
asks LIST 1 3
restores 250
finish
