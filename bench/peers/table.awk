# Prints the rows of bench/cluster.sh as a table, with the systems side by side, and compares the results with the goals.
#
#   system op bytes callers   ops/s p50 p99 p99.9 cpu_us peak_MiB

# Returns the number of the run with the median throughput.
function median_run(key,    i, j, t, m) {
    m = runs[key]
    for (i = 1; i <= m; i++) at[i] = i
    for (i = 1; i <= m; i++)
        for (j = i + 1; j <= m; j++)
            if (run[key, at[i], 1] > run[key, at[j], 1]) { t = at[i]; at[i] = at[j]; at[j] = t }
    return at[int((m + 1) / 2)]
}
# Returns a figure of a system. Columns: 1 operations per second, 2 p50, 5 CPU.
function figure(who, what, column,    key) {
    key = who " " what
    return key in runs ? run[key, median_run(key), column] : 0
}
# Prints the ratio of our figure to that of `peer`, and whether it meets its goal: `least`, or `most` if `least` is 0.
function compare(text, what, column, peer, least, most,    ours, theirs, ratio) {
    ours = figure("flotilla", what, column)
    theirs = figure(peer, what, column)
    if (!ours || !theirs) return
    ratio = ours / theirs
    printf "%-58s %8.2f   %s %.2f: %s\n", text, ratio, least ? "at least" : "at most", least ? least : most,
        (least ? ratio >= least : ratio <= most) ? "met" : "MISSED"
}
{
    key = $1 " " $2 " " $3 " " $4
    what = $2 " " $3 " " $4
    if (!(what in known)) { known[what] = 1; order[++count] = what }
    if (!($1 in name)) { name[$1] = 1; systems[++system_count] = $1 }
    runs[key]++
    for (i = 5; i <= 10; i++) run[key, runs[key], i - 4] = $i
}
END {
    printf "\n%-6s %5s %7s  %-9s %9s %8s %8s %8s %9s %8s\n", "op", "bytes", "callers", "system", "ops/s", "p50 ms", "p99 ms",
        "p99.9 ms", "cpu s/1k", "peak MiB"
    for (i = 1; i <= count; i++) {
        split(order[i], w, " ")
        for (s = 1; s <= system_count; s++) {
            key = systems[s] " " order[i]
            if (!(key in runs)) continue
            m = median_run(key)
            printf "%-6s %5s %7s  %-9s %9d %8.2f %8.2f %8.2f %9.4f %8d\n", w[1], w[2], w[3], systems[s], run[key, m, 1],
                run[key, m, 2], run[key, m, 3], run[key, m, 4], run[key, m, 5] / 1000, run[key, m, 6]
        }
    }
    print ""
    for (i = 1; i <= 2; i++) {
        size = i == 1 ? "128" : "1024"
        compare("puts per second of 256 callers, " size " bytes, over etcd's", "put " size " 256", 1, "etcd", i == 1 ? 10 : 4)
        compare("... over Tarantool's", "put " size " 256", 1, "tarantool", 0.5)
        compare("gets per second of 256 callers, " size " bytes, over etcd's", "get " size " 256", 1, "etcd", 6)
        compare("p50 of puts of one caller, " size " bytes, over etcd's", "put " size " 1", 2, "etcd", 0, i == 1 ? 0.35 : 1)
        compare("CPU of a put, 256 callers, " size " bytes, over etcd's", "put " size " 256", 5, "etcd", 0, 1 / 3)
    }
    compare("puts per second of 64 callers, 4 KiB, over etcd's", "put 4096 64", 1, "etcd", 6)
    compare("puts per second of 64 callers, 32 KiB, over etcd's", "put 32768 64", 1, "etcd", 6)
    compare("transactions per second in one region, over etcd's", "txn 128 256", 1, "etcd", 4)
    compare("transactions per second in two regions, over etcd's", "txn-2 128 256", 1, "etcd", 1)
    compare("events per second to 100 watchers, over etcd's", "watch 128 256", 1, "etcd", 2)
    compare("scans per second of 16 callers, 128 bytes, over Tarantool's", "scan 128 16", 1, "tarantool", 1)
    compare("puts per second of new keys, over etcd's", "new 128 256", 1, "etcd", 4)
    compare("... over Tarantool's", "new 128 256", 1, "tarantool", 0.5)
}
