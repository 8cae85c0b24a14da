# Shared by the tests of `backup follow` and of standbys. Source it after setup.sh, and set $repo.
# The first cluster is that of cluster_run, and the standby is the node of node_start.
# shellcheck shell=bash disable=SC2154,SC2034,SC2119
unset "${!AWS_@}" "${!RCLONE_@}"
export FLOTILLA_BACKUP_KEY=$tmp/keys/restore.key
follower='' standby='' second='' standby_options=(--follow)

now() { date -u +%FT%T.%3NZ; }

# start_follower [OPTION]...: its output is in $tmp/follower. That is emptied first: the new process would do so only when
# it runs, and a test could read the messages of the last one until then.
start_follower() {
    : >"$tmp/follower"
    "$f" backup follow "$repo" --key "$tmp/keys/backup.key" "$@" >"$tmp/follower" 2>&1 &
    follower=$!
}

start_standby() {
    : >"$tmp/standby"
    "$f" -e "$second" restore "$repo" "${standby_options[@]}" >"$tmp/standby" 2>&1 &
    standby=$!
}

# stop NAME [SIGNAL]: ends the process in this variable, and returns its exit code
stop() {
    local process=${!1}
    printf -v "$1" ''
    [ -z "$process" ] || { kill "-${2:-KILL}" "$process"; wait "$process"; }
} 2>/dev/null

# new_second_cluster NAME [EXTRA_LUA]: sets $second
new_second_cluster() {
    local first=$FLOTILLA_ENDPOINT
    node_kill
    node_new "$tmp/$1" "storage = { ballast_bytes = 0, segment_bytes = '${segment_bytes:-4MiB}' }, ${2:-}" && node_start || exit 2
    second=$endpoint FLOTILLA_ENDPOINT=$first
    until_does "$f" -e "$second" store list
}

# has_reached TIME [OPTION]...: the repository, or with -e the standby
has_reached() {
    local status
    status=$("$f" "${@:2}" backup status) && [[ $status != *changes_problem* && $status =~ changes_time\ +(.{19}) && ${BASH_REMATCH[1]} > ${1:0:19} ]]
}
