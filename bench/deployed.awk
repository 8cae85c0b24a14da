# Prints the table of deployed.sh. Each line is one turn of one system, separated by tabs: the row's name, its goals for
# CPU time and rate, the system, and the five figures of loadgen --brief.
function median(list,    values, count, i, j, value) {
    count = split(list, values, " ")
    for (i = 2; i <= count; i++) {
        value = values[i] + 0
        for (j = i; j > 1 && values[j - 1] + 0 > value; j--) values[j] = values[j - 1]
        values[j] = value
    }
    return (values[int((count + 1) / 2)] + values[int(count / 2) + 1]) / 2
}

# Returns the median of the ratios of the turns.
function ratio(ours, theirs,    a, b, count, i, list) {
    count = split(ours, a, " ")
    split(theirs, b, " ")
    for (i = 1; i <= count; i++) list = list " " a[i] / b[i]
    return median(list)
}

function judged(value, goal, is_missed) {
    return sprintf("%.2f%s", value, goal == "-" ? "" : " (" goal (is_missed ? ": MISSED" : "") ")")
}

BEGIN { FS = "\t" }
!($1 in cpu_goal) { names[++rows] = $1; cpu_goal[$1] = $2; rate_goal[$1] = $3 }
{ rate[$1, $4] = rate[$1, $4] " " $5; p50[$1, $4] = p50[$1, $4] " " $6; cpu[$1, $4] = cpu[$1, $4] " " $9 }
END {
    format = "%-25s %8s %8s %8s %8s %8s %8s %8s  %-20s %s\n"
    printf format, "", "ops/s", "released", "etcd", "p50 ms", "released", "CPU us", "released", "CPU to the release", "rate to etcd"
    for (i = 1; i <= rows; i++) {
        row = names[i]; etcd = to_etcd = ""
        if ((row, "etcd") in rate) {
            etcd = int(median(rate[row, "etcd"]))
            to_etcd = ratio(rate[row, "current"], rate[row, "etcd"])
            to_etcd = judged(to_etcd, rate_goal[row], to_etcd < rate_goal[row] + 0)
        }
        to_release = ratio(cpu[row, "current"], cpu[row, "released"])
        printf format, row, int(median(rate[row, "current"])), int(median(rate[row, "released"])), etcd,
            median(p50[row, "current"]), median(p50[row, "released"]), median(cpu[row, "current"]),
            median(cpu[row, "released"]), judged(to_release, cpu_goal[row], to_release > cpu_goal[row] + 0), to_etcd
    }
}
