# Measures the steps of size.sh on the running stores of a cluster. Source it after usage.sh, and set $dir.
# shellcheck shell=bash disable=SC2034,SC2154 # the variables of scripts/lib.sh and size.sh
sampler='' peak_mib=0

say() { printf '%5d s  %s\n' $SECONDS "$*"; }
calculate() { awk "BEGIN { printf \"$1\", ($2) }"; } # FORMAT EXPRESSION
endpoint_of_store() { echo "$cluster_host:${cluster_ports[$1]}"; }
running_stores() { for store in "${!cluster_pids[@]}"; do [ -z "${cluster_pids[store]}" ] || echo "$store"; done; }

# metric NAME [STORE [LABEL]]: prints the value of flotilla_NAME.
metric() {
    "$flotilla" metrics --prefix "flotilla_$1" -e "$(endpoint_of_store "${2:-1}")" --timeout 120000 -o raw |
        awk -F'\t' -v name="flotilla_$1" -v label="${3:-}" '$1 == name && $2 ~ label { value = $3 } END { printf "%.0f", value }'
}

# await COMMAND...: repeats the command until it succeeds, for PATIENCE seconds at most. It asks rarely, because the
# answers cost the stores CPU time.
await() {
    local ends=$((SECONDS + ${PATIENCE:-1800}))
    until "$@" 2>"$dir/error"; do
        ((SECONDS < ends)) || { cat "$dir/error" >&2 && return 1; }
        sleep 2
    done
}

# Prints, for all stores together: CPU microseconds, bytes written to disks, bytes read from files and sockets, and the
# highest peak of memory in MiB.
total_usage() {
    local store
    for store in $(running_stores); do cat "/proc/${cluster_pids[store]}/"{stat,io,status}; done |
        awk -v hz="$(getconf CLK_TCK)" '/^[0-9]/ { ticks += $14 + $15 } /^write_bytes/ { written += $2 }
            /^rchar/ { read += $2 } /^VmHWM/ && $2 > peak { peak = $2 }
            END { printf "%.0f %.0f %.0f %d\n", ticks * 1e6 / hz, written, read, peak / 1024 }'
}

# Succeeds if the stores have hardly read or written for a run of the policies, and RocksDB has no job. On a busy
# machine, little CPU time would prove nothing.
is_settled() {
    local store before after
    read -ra before < <(total_usage)
    sleep 6
    read -ra after < <(total_usage)
    ((after[1] + after[2] - before[1] - before[2] < 20000000)) || return 1
    for store in $(running_stores); do
        (($(metric engine_compactions "$store") + $(metric engine_flushes "$store") == 0)) || return 1
    done
}

stop_sampler() {
    [ -z "$sampler" ] || { kill "$sampler" && wait "$sampler"; } 2>/dev/null
    sampler=''
}

directory_sizes() { du -sb "$cluster_dir"/[0-9] 2>/dev/null; }

begin_step() {
    local store
    for store in $(running_stores); do echo 5 >"/proc/${cluster_pids[store]}/clear_refs"; done # resets the peak memory
    while sleep 2; do directory_sizes; done >"$dir/sizes" 2>&1 &
    sampler=$! step_began=$EPOCHREALTIME step_seconds=''
    read -ra step_before < <(total_usage)
}

# end_step_now NAME [ROWS]: prints what the stores have used since begin_step. Sets $step_us and $step_written.
end_step_now() {
    local after disk store
    for store in $(running_stores); do kill -0 "${cluster_pids[store]}" || die "store $store has ended"; done
    read -ra after < <(total_usage)
    : "${step_seconds:=$(seconds_since "$step_began")}"
    stop_sampler
    disk=$(directory_sizes | sort -n - "$dir/sizes" | tail -1 | cut -f1)
    step_us=$((after[0] - step_before[0])) step_written=$((after[1] - step_before[1]))
    peak_mib=$((after[3] > peak_mib ? after[3] : peak_mib))
    say "$1: $step_seconds s, $(calculate %.2f "$step_us / 1e6") s of CPU; peaks of a store: ${after[3]} MiB of memory," \
        "$(calculate %.2f "$disk / 1e9") GB of disk"
    (($# == 1)) || say "  $2 rows at $(calculate %.1f "$2 * $ROW_BYTES / 1e6 / $step_seconds") MB/s," \
        "$(calculate %.1f "$step_us / $2") us each; per byte $(calculate %.1f "$step_written / $2 / $ROW_BYTES") written," \
        "$(calculate %.1f "(${after[2]} - ${step_before[2]}) / $2 / $ROW_BYTES") read"
}

# end_step NAME [ROWS]: the same, with the splits and compactions that follow. The step's duration leaves them out.
end_step() {
    step_seconds=$(seconds_since "$step_began")
    within "${SETTLE_SECONDS:-600}" is_settled || say 'the stores are still busy, so the next figures are too low'
    end_step_now "$@"
}

# print_store STORE ROWS
print_store() {
    local data=$cluster_dir/$1 descriptors=("/proc/${cluster_pids[$1]}/fd/"*)
    say "store $1 has $(calculate %.2f "$2 * $ROW_BYTES / 1e9") GB in $("$flotilla" region list -o raw | wc -l) regions and" \
        "$(table_files "$data" | wc -l) data files, with ${#descriptors[@]} descriptors; disk per byte:" \
        "$(calculate %.2f "$(du -sb "$data/db" | cut -f1) / $2 / $ROW_BYTES") for data files," \
        "$(calculate %.2f "$(du -sb "$data" | cut -f1) / $2 / $ROW_BYTES") in all"
}
