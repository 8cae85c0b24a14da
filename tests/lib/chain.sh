# Checks that a backup is a consistent snapshot, although it is made under writes, splits and faults. One client
# writes a chain: the numbers 1, 2, 3, ... in several regions, each after the one before was acknowledged. So at any
# moment the cluster has the numbers 1 to N, without a hole. Source this file after lib.sh.
#
#   chain_start                     creates the namespace `chain` with eight regions, and starts the writer. That
#                                   pauses for $chain_pause_ms after each write, if it is set
#   chain_split KEY                 splits a region of the chain, at an odd key from 01 to 15
#   chain_backup FILE COMMAND...    starts a backup, pauses it before it has any rows, runs the command, and lets the
#                                   backup finish. Sets $chain_before to the last number written before the backup began
#   chain_stop                      ends the writer, and a backup that still runs
#   chain_check NAMESPACE MIN       succeeds if the namespace has the numbers 1 to N, and N is at least MIN
chain_writer='' chain_backup_pid='' chain_before=0

chain_numbers() { "$flotilla" -n "$1" kv scan --limit 0 -o raw | cut -f 2 | sort -n; }
chain_end() { chain_numbers chain | tail -1; }

# chain_until TEXT COMMAND...: repeats the command until it succeeds; after a minute prints TEXT and exits
chain_until() {
    local what=$1 said deadline=$((SECONDS + 60))
    shift
    until said=$("$@" 2>&1); do
        [ $SECONDS -lt $deadline ] || die "after a minute still not: $what; $said"
        sleep 0.05
    done
}

chain_reaches() { [ "$(chain_end)" -ge "$1" ]; }

# Waits until the writer has written to every region: 32 more numbers use each of its 16 key prefixes twice.
chain_grow() {
    local end
    end=$(chain_end)
    chain_until 'the chain grows' chain_reaches $((end + 32))
}

chain_split() { chain_until "the chain is split at $1" "$flotilla" -n chain region split "$1"; }

chain_start() {
    local key
    chain_until 'there is a namespace for the chain' "$flotilla" namespace create chain
    for key in 02 04 06 08 10 12 14; do chain_split $key; done
    FLOTILLA_LIBRARY=${FLOTILLA_LIBRARY:-$(dirname "$flotilla")/../lib/libflotilla.so} \
        luajit "$(dirname "${BASH_SOURCE[0]}")/chain-writer.lua" "$FLOTILLA_ENDPOINT" ${chain_pause_ms:+"$chain_pause_ms"} &
    chain_writer=$!
    chain_grow
}

# Succeeds if the backup file $1 has only its first block, HEAD (docs/internals/backup.md). A block has a header of 36
# bytes. The 8 bytes at offset 24 are the length of the content that follows the header.
chain_has_no_rows() { [ -e "$1" ] && [ "$(stat -c %s "$1")" -le $(($(od -An -tu8 -j24 -N8 "$1") + 36)) ]; }

# Starts a backup into the file $1. Pauses it (SIGSTOP) when it has chosen the time of its snapshot, but has written no
# rows yet. If the pause comes too late, lets the backup finish, and returns 1.
chain_pause_backup() {
    chain_before=$(chain_end) || die 'the chain cannot be read'
    rm -f "$1"
    "$flotilla" backup create "$1" &
    chain_backup_pid=$!
    # No sleep: a small backup takes only milliseconds.
    while [ ! -s "$1.partial" ] && kill -0 $chain_backup_pid 2>/dev/null; do :; done
    kill -STOP $chain_backup_pid 2>/dev/null
    chain_has_no_rows "$1.partial" && return
    chain_finish_backup
    return 1
}

chain_finish_backup() {
    kill -CONT $chain_backup_pid 2>/dev/null
    wait $chain_backup_pid || die 'the backup has failed'
    chain_backup_pid=''
}

chain_backup() {
    local tries=0
    until chain_pause_backup "$1"; do
        [ $((++tries)) -lt 100 ] || die 'no backup could be paused before its first rows'
    done
    "${@:2}"
    chain_grow
    chain_finish_backup
}

chain_stop() {
    local process
    for process in $chain_writer $chain_backup_pid; do
        kill -9 "$process"
        wait "$process"
    done 2>/dev/null
    chain_writer='' chain_backup_pid=''
}

chain_check() {
    chain_numbers "$1" | awk -v min="$2" '
        $0 != NR && !hole { hole = NR }
        END {
            if (hole) print "the chain lacks " hole ", but has greater numbers"
            else print "the chain has the numbers 1 to " NR "; " min " were written before the backup began"
            exit hole || NR < min
        }'
}
