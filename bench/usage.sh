# What the nodes of a cluster use. Source it after scripts/lib.sh.
# shellcheck shell=bash disable=SC2154 # the variables of scripts/lib.sh

cpu_ticks() { for id in "${cluster_pids[@]}"; do cat "/proc/$id/stat"; done | awk '{ sum += $14 + $15 } END { print sum }'; }
table_files() { find "$1" -name '*.sst' -printf '%p %s\n' 2>/dev/null; }
seconds_since() { awk -v began="$1" -v now="$EPOCHREALTIME" 'BEGIN { printf "%.2f\n", now - began }'; }

# is_idle SECONDS [TICKS]: succeeds if the nodes together use at most so many hundredths of a CPU second in that time;
# by default a tenth of a core.
is_idle() {
    local ticks
    ticks=$(cpu_ticks)
    sleep "$1"
    (($(cpu_ticks) - ticks <= ${2:-10 * $1}))
}

# wait_until_idle SECONDS: waits until the nodes were idle for so long, but at most twelve times as long.
wait_until_idle() { for _ in {1..12}; do ! is_idle "$1" $((10 + $1)) || break; done; }

# within SECONDS COMMAND...: repeats the command until it succeeds.
within() {
    local ends=$((SECONDS + $1))
    until "${@:2}"; do
        ((SECONDS < ends)) || return 1
        sleep 0.5
    done
}
