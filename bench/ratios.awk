# Compares this version's rates with those of a release. Each line has a row's name and the two rates of one turn, the
# release's first, separated by tabs. A row of costs has a fourth field: the highest ratio that meets its goal,
# or "none".
#
# Averages logarithms, to get geometric means. `mean` is the mean of log(current / released), and `error` is half the
# width of its confidence interval.
BEGIN {
    FS = "\t"
    printf "%-22s %10s %10s %6s %14s\n", unit, "released", "now", "ratio", "95 % interval"
}
!turns[$1]++ { names[++rows] = $1; most[$1] = $4 }
{ old[$1] += log($2); new[$1] += log($3); squares[$1] += log($3 / $2) ^ 2 }
END {
    for (i = 1; i <= rows; i++) {
        row = names[i]; n = turns[row]
        mean = (new[row] - old[row]) / n
        error = n > 1 ? (2 + 4 / n) * sqrt((squares[row] / n - mean ^ 2) / (n - 1)) : 0 # 2 + 4 / n: close to t of Student
        if (most[row] == "") verdict = exp(mean) < 0.9 ? "   at least 0.9: MISSED" : ""
        else if (most[row] == "none") verdict = ""
        else verdict = "   at most " most[row] (exp(mean) > most[row] + 0 ? ": MISSED" : "")
        printf "%-22s %10.1f %10.1f %6.2f %6.2f to %.2f%s\n", row, exp(old[row] / n), exp(new[row] / n), exp(mean),
            exp(mean - error), exp(mean + error), verdict
    }
}
