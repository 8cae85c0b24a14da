# shellcheck shell=bash disable=SC2154,SC2034
# For tests that disturb four nodes, one of which is the target of moves, while a program is running. That has the
# process id $clients, and prints lines that begin with "progress" to $tmp/clients. $namespace has its keys.

# Waits until every client has committed again. The next line of progress may count earlier commits.
clients_go_on() {
    local lines=$(($(wc -l <"$tmp/clients") + 2)) deadline=$((SECONDS + 120))
    until [ "$(grep -c '^progress' "$tmp/clients")" -ge $lines ]; do
        if ((SECONDS > deadline)) || ! kill -0 "$clients"; then die "$about: the clients do not go on: $(tail -20 "$tmp/clients")"; fi
        sleep 0.1
    done
}

# Sets $region, $leader and $stores, such as 124, for $key.
locate() {
    read -r region leader stores < <("$f" -n "$namespace" region find "$key" -o json |
        awk -F '[:, ]+' '/^  "(id|leader)"/ { printf "%s ", $3 } /"store"/ { printf "%s", $3 }')
    [[ $leader = [1-4] && $stores = [1-4][1-4][1-4] ]]
}

# find_region KEY: sets $key, and waits until locate succeeds
find_region() {
    local deadline=$((SECONDS + 60))
    key=$1
    until locate; do
        ((SECONDS < deadline)) || die "$about: $key has no region with a leader and three replicas"
        sleep 0.2
    done
}

has_left() { locate && [[ $stores != *$1* ]]; }
moves() { has_left "$2" || "$f" region move "$@"; }
