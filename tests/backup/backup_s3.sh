#!/usr/bin/env bash
# A week of backups into SeaweedFS on loopback, at speed: with kills, behind a proxy with faults, in a bucket with Object
# Lock, and from the fourth day on with credentials that cannot delete. Then a new cluster restores every listed moment.
#
#   WEED           the S3 server: see s3-lib.sh
#   RUNS_PER_DAY   each follows one that is killed (default: 1)
#   ROWS           of 1,000 bytes (default: 500)
#   FAULT_PERCENT  of the requests (default: 5)
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/repository-lib.sh
. tests/lib/repository-lib.sh
# shellcheck source=../lib/s3-lib.sh
. tests/lib/s3-lib.sh
repo=s3://vault/shop proxy=''
clean_up() { for process in $server $proxy; do kill -9 "$process" && wait "$process"; done 2>/dev/null; }

mkdir "$tmp/bin"
start_s3
s3() {
    rclone --config /dev/null --s3-provider Other --s3-endpoint "$AWS_ENDPOINT_URL" --s3-access-key-id tester \
        --s3-secret-access-key hidden-word "$@"
}
until_does put vault -H 'x-amz-bucket-object-lock-enabled: true'
run 0 put 'vault?object-lock=' -H 'Content-Type: application/xml' -d '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>
<DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>'
run 0 put 'vault?policy=' -H 'Content-Type: application/json' -d '{"Version": "2012-10-17", "Statement": [{"Effect": "Deny",
  "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::vault/*",
  "Condition": {"StringEquals": {"aws:username": "writer"}}}]}'
echo "${FAULT_PERCENT:-5}" >"$tmp/percent"
python3 tests/lib/s3_proxy.py $((port + 8)) "$port" "$tmp" 2>/dev/null &
proxy=$!
new_cluster first
load_rows "${ROWS:-500}"

# This rclone notes its command line. Its call number $KILL_AT also kills the run; with $KILLS_SERVER an upload kills S3,
# and with $STOPS_SERVER it stops S3 and interrupts the run.
cat >"$tmp/bin/rclone" <<END
#!/bin/sh
echo "\$*" >>"$tmp/calls"
[ "\$(wc -l <"$tmp/calls")" != "\${KILL_AT:-}" ] || kill -9 \$PPID
case \${KILLS_SERVER:-}\$* in 1rcat*.data.0) kill -9 $server ;; esac
case \${STOPS_SERVER:-}\$* in 1rcat*.data.0) kill -STOP $server && kill \$PPID ;; esac
exec $(command -v rclone) "\$@"
END
chmod +x "$tmp/bin/rclone"
back_up() { PATH=$tmp/bin:$PATH "$f" backup run $repo "$@"; }

case_of 'mistakes'
run 0 "$f" backup init $repo --keys "$tmp/keys"
AWS_SECRET_ACCESS_KEY=wrong-word run 3 back_up && errs SignatureDoesNotMatch
[[ $err != *wrong-word* ]] || failed 'the error shows the secret'
run 3 "$f" backup list s3://no-bucket && errs 'the bucket exists'
run 3 env PATH=/nowhere "$f" backup list $repo && errs 'apt install rclone'

# A day lasts as long as its runs, so the durations are measured: a full backup every three days, and two days are kept.
began=() kills=0
since_day() { echo "$(($(date +%s%3N) - began[$1 > 0 ? $1 : 0] + ($1 < 0 ? 3600000 : 0)))ms"; }
# insist COMMAND...: repeats a command that the proxy has made fail.
insist() {
    for _ in {1..8}; do
        AWS_ENDPOINT_URL=http://127.0.0.1:$((port + 8)) run '0|3' "$@"
        echo "$err" >>"$tmp/week"
        [[ $err != *'is verified'* && $* = back_up* ]] || return 0
    done
    failed 'no run succeeds'
}
for day in {0..6}; do
    case_of "day $day"
    began+=("$(date +%s%3N)")
    for ((i = 0; i < ${RUNS_PER_DAY:-1}; i++)); do
        schedule=(--full-every "$(since_day $((day - 2)))") keep=(--keep "$(since_day $((day - 1)))") key=writer
        [ "$day" -ge 3 ] || schedule+=("${keep[@]}") key=tester
        change
        AWS_ACCESS_KEY_ID=$key KILL_AT=$(($(wc -l <"$tmp/calls") + 4 + kills++ * 5 % 11)) run '0|137' back_up "${schedule[@]}"
        AWS_ACCESS_KEY_ID=$key insist back_up "${schedule[@]}"
        [ "$day" -lt 5 ] || insist "$f" backup prune $repo "${keep[@]}"
    done
done
for every in 1d 1ms; do AWS_ACCESS_KEY_ID=writer insist back_up --full-every $every; done
AWS_ACCESS_KEY_ID=writer run 3 "$f" backup prune $repo --keep 1ms && errs 'could not delete'
insist "$f" backup verify $repo
run 0 s3 lsf :s3:vault/shop/ --include '*.damaged' && is ''
run 0 "$f" backup verify $repo
run 0 test -s "$tmp/faults"
run 0 cat "$tmp/week" && says 'incremental backup is due' && says 'as old as --full-every' && says deleted
run 1 grep hidden-word "$tmp/calls" "$tmp/week"

case_of 'earlier versions show the bucket as it was'
export RCLONE_S3_VERSION_AT
RCLONE_S3_VERSION_AT=$(date -u -d "@$((began[2] / 1000 + 1))" +%FT%TZ)
run 0 listed '.[0].name[:8]' && is 00000001
run 0 "$f" backup verify $repo "${private[@]}"
unset RCLONE_S3_VERSION_AT

case_of 'two runs at once'
back_up --full 2>"$tmp/rival" &
run '0|1' back_up
echo "$err" >"$tmp/own"
run '0|1' wait $!
run 0 cat "$tmp/rival" "$tmp/own" && says 'is verified'
run 0 listed '[.[].name[:8]] | . == unique' && is true
run 0 s3 lsf :s3:vault/shop/ --include 'lock*' && is ''

case_of 'every listed moment restores'
new_cluster second
restore_all

case_of 'a server that hangs does not hold an interrupted run'
STOPS_SERVER=1 PATH=$tmp/bin:$PATH timeout -s KILL 90 "$f" backup run $repo --new-cluster 2>"$tmp/own"
[ $? != 137 ] || failed 'the run has not ended'
kill -CONT "$server"
run 0 cat "$tmp/own" && says interrupted

case_of 'the server dies at an upload'
KILLS_SERVER=1 RCLONE_LOW_LEVEL_RETRIES=2 run 3 back_up --new-cluster && errs 'Failed to rcat'

case_of 'the server is gone'
clean_up
server='' proxy=''
run 3 back_up && errs 'could not use s3://vault/shop'
echo "$restores moments were restored; the proxy has made $(wc -l <"$tmp/faults") faults"
finish
