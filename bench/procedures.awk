# Prints the rows of bench/procedures.sh as a table, and compares them with the goals.
#
#   part row callers   ops/s p50 p99 p99.9 cpu_us

# Returns the median of a column over the runs of "part row callers"; of two the worse. 0: there are none.
function figure(key, column,    i, j, t, count, at) {
    count = key in runs ? runs[key] : 0
    for (i = 1; i <= count; i++) at[i] = run[key, i, column]
    for (i = 1; i <= count; i++)
        for (j = i + 1; j <= count; j++)
            if (at[i] > at[j]) { t = at[i]; at[i] = at[j]; at[j] = t }
    return count ? at[column == RATE ? int((count + 1) / 2) : int(count / 2) + 1] : 0
}
# Prints the ratio of two figures, and whether it is at least `least` or at most `most`. Both 0: it has no goal.
function compare(text, ours, theirs, column, least, most,    ratio) {
    if (!figure(ours, column) || !figure(theirs, column)) return
    ratio = figure(ours, column) / figure(theirs, column)
    printf "%-68s %6.2f", text, ratio
    if (least || most)
        printf "   %s %.2f: %s", (least ? "at least" : "at most"), least + most,
            ((least ? ratio >= least : ratio <= most) ? "met" : "MISSED")
    print ""
}
BEGIN { RATE = 1; P50 = 2; P99 = 3; CPU = 5 }
{
    key = $1 " " $2 " " $3
    if (!runs[key]++) order[++count] = key
    for (i = 4; i <= 8; i++) run[key, runs[key], i - 3] = $i + 0
}
END {
    printf "\n%-9s %-17s %7s %9s %8s %8s %9s\n", "part", "row", "callers", "ops/s", "p50 ms", "p99 ms", "cpu us/op"
    for (k = 1; k <= count; k++) {
        split(order[k], w, " ")
        printf "%-9s %-17s %7s %9d %8.3f %8.3f %9.1f\n", w[1], w[2], w[3], figure(order[k], RATE), figure(order[k], P50),
            figure(order[k], P99), figure(order[k], CPU)
    }
    print ""
    compare("calls per second on one key, 256 callers, over plain puts", "hot procedure 256", "hot put 256", RATE, 0.5)
    compare("... over Tarantool's", "hot procedure 256", "hot tarantool 256", RATE, 1)
    compare("... over Redis's", "hot procedure 256", "hot redis 256", RATE, 1)
    compare("... over Tarantool's that waits for no replica", "hot procedure 256", "hot tarantool-async 256", RATE)
    compare("... over Redis's that waits for no replica", "hot procedure 256", "hot redis-async 256", RATE)
    split("1 16 64 256", w, " ")
    for (k = 2; k <= 4; k++)
        compare("calls per second of " w[k] " callers, over those of " w[k - 1], "hot procedure " w[k], "hot procedure " w[k - 1], RATE, 1)
    compare("p50 of the calls of one caller, over that of puts", "hot procedure 1", "hot put 1", P50, 0, 1.3)
    for (k = 1; k <= 4; k++) {
        compare("transfers per second, " w[k] " callers, over transactions", "transfer procedure " w[k], "transfer transaction " w[k], RATE, 1)
        compare("... over transactions without reads", "transfer procedure " w[k], "transfer without-reads " w[k], RATE)
    }
    compare("p50 of a pop from the old queue, over the young one's", "queue old 1", "queue young 1", P50, 0, 1.1)
    compare("... its CPU time", "queue old 1", "queue young 1", CPU, 0, 1.1)
    split("put 64 get 64 call 1", w, " ")
    for (k = 1; k <= 5; k += 2)
        compare("p99 of " w[k] "s beside an endless procedure, over that without", "endless " w[k] "-beside " w[k + 1],
            "endless " w[k] "-alone " w[k + 1], P99, 0, 2)
}
