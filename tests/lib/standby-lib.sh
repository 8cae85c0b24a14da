# Shared by the tests that interrupt a standby. Source it after follow-lib.sh.
# shellcheck shell=bash disable=SC2154,SC2034

proxy=''

in_standby() { "$f" -e "$second" "$@"; }

# state_is FILTER: jq's filter holds for the state of the standby
state_is() { in_standby admin backup.read_last_good -o json | jq -e ".state | fromjson? | $1" >/dev/null; }

# start_standby_until TEXT...: suspends the standby's process at a request, which stays on its way (hold_request.py)
start_standby_until() {
    local port
    port=$(free_port)
    stop proxy
    rm -f "$tmp/held" "$tmp/proxy"
    python3 tests/lib/hold_request.py "$port" "$second" "$tmp/held" "$@" >"$tmp/proxy" &
    proxy=$!
    until_says ready cat "$tmp/proxy"
    second=127.0.0.1:$port start_standby
    until_does test -e "$tmp/held"
    [ -e "$tmp/held" ] || die "the standby has sent no $*: $(cat "$tmp/standby")"
    kill -STOP "$standby"
}

# Delivers that request, and lets the process find out that it was taken over.
resume_standby() {
    rm "$tmp/held"
    kill -CONT "$standby"
    until_says 'this one stops' cat "$tmp/standby"
    run 0 stop standby 0
}

# dump [OPTION]...: prints all namespaces, with their raw and versioned keys
dump() {
    local name
    for name in $("$f" "$@" namespace list -o raw | cut -f2 | sort); do
        echo "namespace $name"
        "$f" "$@" kv dump -n "$name"
    done
}

# lose_changes: makes a gap, after all that a standby can have read, and a backup beyond it
lose_changes() {
    local before
    before=$(find "$repo/changes" -type f)
    "$@"
    until_does has_reached "$(now)"
    find "$repo/changes" -type f -name '*[0-9]' | grep -vxF "$before" | xargs rm
    run 0 "$f" backup run "$repo"
}
