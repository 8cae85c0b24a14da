#!/usr/bin/env bash
# Runs the last release's own tests, taken from the project's history, on today's program, libraries and clients.
# released_differences.txt has the differences that are allowed.
#
#   tests/upgrade/released_tests.sh            the tests and specs whose files have changed since; the others run anyway
#   tests/upgrade/released_tests.sh TEST...    these, by their paths in that release, such as tests/clients/http.sh
# shellcheck source=../lib/released-lib.sh
. "$(dirname "$0")/../lib/released-lib.sh"
need_release "$last"
export FLOTILLA_LIBRARY=$FLOTILLA_BUILD/lib/libflotilla.so
export FLOTILLA_ASSERTION_LIBRARY=$FLOTILLA_BUILD/lib/libflotilla_assertion.so

# Each entry is a test, and the other files that have its input or expectations. The release's tests of faults, load,
# times, leaders and random commands could fail by chance, so they run only if you name them.
tests=(
    # Commands
    tests/apps/{apps,tables,timers,tracing}.sh
    tests/clients/{key_parts,ranges,snapshots,txn_cli}.sh
    tests/policy/{jobs,own_verb,policy_check,policy_folder,policy_push}.sh
    'tests/modes/assertions.sh tests/modes/assertions_proxy.lua'
    tests/backup/{backup_follow,standby_users}.sh' tests/lib/follow-lib.sh'
    tests/backup/backup_paused.sh
    'tests/backup/backup_repository.sh tests/lib/repository-lib.sh'
    'tests/clients/cli_test.sh config/dev.lua config/node.lua'
    'tests/clients/console_test.sh tests/clients/console*.exp'
    'tests/policy/preview.sh spec/sim/made_up_capture.lua'
    # Certificates
    tests/security/join_token.sh
    # Clients
    spec/client_spec.lua
    'tests/apps/call.sh tests/call'
    'tests/clients/python.sh client/python/tests docs/reference/python-client.md'
    # HTTP
    tests/clients/http.sh
    'tests/clients/http_data.sh docs/reference/http.md'
    # Redis
    tests/redis/{functions,namespace}.sh
    # Examples and guides
    'tests/apps/applications.sh examples/python'
    'tests/guides/app_tutorial.sh docs/guides/procedures.md README.md'
    'tests/guides/policy_tutorial.sh docs/guides/placement.md README.md'
    'tests/redis/tutorial.sh docs/guides/job-queue.md README.md'
    'tests/guides/tables_tutorial.sh docs/guides/tables.md'
    'tests/guides/txn_tutorial.sh docs/guides/transactions.md'
)

# check own|today TEST: runs it once, with the release's own clients or with today's.
check() {
    local command=("$2") began=$SECONDS result
    [[ $2 != *.lua ]] || command=(busted "$2")
    unpack "$1"
    (cd "$dir" && "${command[@]}") >"$tmp/out" 2>&1 </dev/null
    case $? in
    0) result=passed ;;
    77) result=skipped ;;
    *) result=FAILED failed=1 ;;
    esac
    if [ $result = FAILED ]; then cat "$tmp/out"; else grep '^SKIP' "$tmp/out"; fi
    echo "$last, $1 clients, $2: $result in $((SECONDS - began)) s"
}

for test; do check today "$test"; done
if [ $# = 0 ]; then
    for entry in "${tests[@]}"; do
        read -ra files <<<"$entry"
        if [ -n "$(changed "${files[@]}")" ]; then check today "${files[0]}"; else echo "${files[0]} is the same today"; fi
    done
    check own tests/apps/call.sh # programs in C, Lua and Python that get only a new libflotilla
    tests/upgrade/released_specs.sh changed || [ $? = 77 ] || failed=1
fi
[ $failed = 0 ] || die "what worked with $last has changed: mend the product, or see tests/upgrade/released_differences.txt"
