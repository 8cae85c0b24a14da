#!/usr/bin/env bash
# A week of backups into SeaweedFS on loopback, at speed and with kills. Then a new cluster restores every listed moment.
#
#   WEED           the program (default: weed); micromamba create -p DIR -c conda-forge seaweedfs
#   RUNS_PER_DAY   each follows one that is killed (default: 1)
#   ROWS           of 1,000 bytes (default: 500)
weed=$(command -v "${WEED:-weed}")
if [ -z "$weed" ] || ! command -v rclone >/dev/null; then
    echo 'SKIP: no rclone, or no S3 server: put weed of SeaweedFS into PATH, or set WEED'
    exit 77
fi
# shellcheck source=setup.sh
. "$(dirname "$0")/setup.sh"
# shellcheck source=repository-lib.sh
. tests/repository-lib.sh
repo=s3://vault/shop server='' port=$(free_ports 8)
clean_up() { [ -z "$server" ] || { kill -9 "$server" && wait "$server"; } 2>/dev/null; }
export AWS_ACCESS_KEY_ID=tester AWS_SECRET_ACCESS_KEY=hidden-word AWS_ENDPOINT_URL=http://127.0.0.1:$port AWS_EC2_METADATA_DISABLED=true

mkdir "$tmp/s3" "$tmp/bin"
echo '{"identities": [{"name": "tester", "actions": ["Admin", "Read", "Write", "List"],
  "credentials": [{"accessKey": "tester", "secretKey": "hidden-word"}]}]}' >"$tmp/s3.json"
"$weed" -logtostderr server -dir "$tmp/s3" -ip 127.0.0.1 -ip.bind 127.0.0.1 -master.telemetry=false -master.peers none \
    -master.volumeSizeLimitMB 256 -volume.max 30 -s3 -s3.config "$tmp/s3.json" -s3.port.iceberg 0 \
    -s3.port "$port" -s3.port.grpc $((port + 1)) -master.port $((port + 2)) -master.port.grpc $((port + 3)) \
    -volume.port $((port + 4)) -volume.port.grpc $((port + 5)) -filer.port $((port + 6)) -filer.port.grpc $((port + 7)) \
    -s3.localSocket "$tmp/s3.sock" -filer.localSocket "$tmp/filer.sock" >"$tmp/s3.log" 2>&1 &
server=$!
until_does curl -s --noproxy '*' "$AWS_ENDPOINT_URL"
s3() {
    rclone --config /dev/null --s3-provider Other --s3-endpoint "$AWS_ENDPOINT_URL" --s3-access-key-id tester \
        --s3-secret-access-key hidden-word "$@"
}
run 0 s3 mkdir :s3:vault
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
for day in {0..6}; do
    case_of "day $day"
    began+=("$(date +%s%3N)")
    for ((i = 0; i < ${RUNS_PER_DAY:-1}; i++)); do
        schedule=(--full-every "$(since_day $((day - 2)))" --keep "$(since_day $((day - 1)))")
        change
        KILL_AT=$(($(wc -l <"$tmp/calls") + 4 + kills++ * 5 % 11)) run '0|137' back_up "${schedule[@]}"
        run 0 back_up "${schedule[@]}"
        echo "$err" >>"$tmp/week"
    done
done
run 0 cat "$tmp/week" && says 'incremental backup is due' && says 'as old as --full-every' && says deleted
run 1 grep hidden-word "$tmp/calls" "$tmp/week"

case_of 'two runs at once'
back_up --full 2>"$tmp/rival" &
run '0|1' back_up
echo "$err" >"$tmp/own"
run '0|1' wait $!
run 0 cat "$tmp/rival" "$tmp/own" && says 'is verified'
run 0 listed '[.[].name[:8]] | . == unique' && is true
out=$(s3 lsf :s3:vault/shop | cut -d . -f 1 | sort -u) && is "$(listed '.[].name, "repository"')"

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
server=''
run 3 back_up && errs 'could not use s3://vault/shop'
echo "$restores moments were restored"
finish
