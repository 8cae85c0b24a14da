# Shared by the tests of the program: runs commands and checks their exit codes and output. Source it after lib.sh.
#
#   case_of TEXT                 names the following checks in messages
#   run CODE COMMAND...          runs the command and checks its exit code; sets $out and $err
#   says TEXT / errs TEXT        checks that $out / $err contains TEXT
#   is TEXT                      checks that $out is exactly TEXT
#   until_says TEXT COMMAND...   repeats the command until its output contains TEXT, up to 300 times; sets $out
#   until_errs TEXT COMMAND...   the same for its standard error; the command must exit with 1; sets $err
#   until_does COMMAND...        repeats the command until it succeeds, up to 300 times; sets $out
#   failed TEXT                  reports a failed check
#   finish                       prints the totals; fails if a check failed
failures=0 checks=0 about=''
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-cli-XXXXXX")

case_of() { about=$1; }

failed() {
    failures=$((failures + 1))
    printf 'FAILED  %s: %s\n' "$about" "$1"
}

# run CODE COMMAND...: CODE is the expected exit code, or several of them: '4|5'
run() {
    local want=$1 have
    shift
    command="$*"
    "$@" >"$tmp/out" 2>"$tmp/err" </dev/null
    have=$?
    { out=$(<"$tmp/out") err=$(<"$tmp/err"); } 2>/dev/null # bash warns when it leaves out zero bytes
    checks=$((checks + 1))
    [[ $have = @($want) ]] || failed "\"$command\" exits with $have, not $want: $out $err"
}

says() {
    checks=$((checks + 1))
    case $out in *"$1"*) ;; *) failed "\"$command\" prints \"$out\", without \"$1\"" ;; esac
}

errs() {
    checks=$((checks + 1))
    case $err in *"$1"*) ;; *) failed "\"$command\" reports \"$err\", without \"$1\"" ;; esac
}

is() {
    checks=$((checks + 1))
    [ "$out" = "$1" ] || failed "\"$command\" prints \"$out\", not \"$1\""
}

until_says() {
    local text=$1 tries
    shift
    command="$*"
    for ((tries = 0; tries < 300; tries++)); do
        out=$("$@" 2>/dev/null)
        case $out in *"$text"*) break ;; esac
        sleep 0.2
    done
    says "$text"
}
until_errs() {
    local text=$1 tries
    shift
    for ((tries = 0; tries < 300; tries++)); do
        case $("$@" 2>&1 >/dev/null) in *"$text"*) break ;; esac
        sleep 0.2
    done
    run 1 "$@"
    errs "$text"
}
until_does() {
    local tries
    command="$*"
    for ((tries = 0; tries < 300; tries++)); do
        out=$("$@" 2>/dev/null) && return
        sleep 0.2
    done
    run 0 "$@"
}

finish() {
    echo "$(basename "$0"): $checks checks, $failures failed"
    [ $failures -eq 0 ]
}
