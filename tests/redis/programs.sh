#!/usr/bin/env bash
# Programs that were written for Redis lose no acknowledged job. Each round kills the leader of a queue, splits regions
# between the programs' keys, moves a leader's replica, and kills again.
#
#   PROGRAMS_ROUNDS=1 PROGRAMS_SEED=1 tests/redis/programs.sh [PROGRAM]...      default: all six
#   PROGRAMS_ON_REDIS=1 ...    on redis-server, without faults: shows whether a failure is Flotilla's
#   PROGRAMS_BACKLOG=50000 tests/redis/programs.sh      another test: see remove_backlogs
#
# A program's producer (programs/) reads the numbers of jobs, and prints each when it is acknowledged. Whoever does a job
# appends its number to the file `done`. Every fifth job is delayed, and every seventh fails once.
#
# A region has three replicas; the fourth node gives moves a target. It is never killed, and all programs but BullMQ
# connect to it: they pop a job before they record it, so with any server they lose one whose reply is lost.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/faults-lib.sh
. tests/lib/faults-lib.sh
namespace=jobs sources=$PWD/tests/redis/programs
RANDOM=${PROGRAMS_SEED:-1}
export PATH=/usr/bin:$PATH PYTHONDONTWRITEBYTECODE=1 NODE_PATH=$PWD/build/npm/node_modules

# For each program: a key that every job uses, and keys at which a split separates the keys of one job.
declare -A hot_key=([bullmq]=bull:jobs:active [sidekiq]=queue:default [celery]=celery [rq]=rq:queue:default
    [django]=:1:visits [redlock]=lock:a)
declare -A split_keys=([bullmq]='bull:jobs:job-5 bull:jobs:f bull:jobs:p' [sidekiq]='queues retry schedule'
    [celery]='celery-task-meta-8 unacked unacked_' [rq]='rq:job:8 rq:queue rq:results' [django]=':1:part:3 :1:user'
    [redlock]='lock:m lock')
programs=("$@")
[ $# -gt 0 ] || programs=(bullmq sidekiq celery rq django redlock)
[ -z "${PROGRAMS_BACKLOG:-}" ] || programs=(bullmq)
for program in "${programs[@]}"; do
    [ -n "${hot_key[$program]:-}" ] || die "there is no program \"$program\"; there are: ${!hot_key[*]}"
done
[[ ${programs[*]} != *@(bullmq|redlock)* ]] || scripts/deps.sh npm || exit

# Each process leads a process group, which also has the children that it forks.
declare -A workers=() producers=()
feeder=''
clean_up() {
    local group
    for group in "${workers[@]}" "${producers[@]}"; do kill -KILL -- "-$group" && wait "$group"; done
    [ -z "$feeder" ] || kill "$feeder"
} 2>/dev/null

# start_as ROLE PROGRAM: becomes its worker or its producer
start_as() {
    cd "$tmp/$2" || exit
    case $2/$1 in
    sidekiq/work) exec setsid sidekiq --concurrency 3 --require "$sources/with_sidekiq.rb" ;;
    sidekiq/*) exec setsid ruby "$sources/with_sidekiq.rb" ;;
    bullmq/* | redlock/*) exec setsid node "$sources/with_$2.cjs" "$1" ;;
    *) exec setsid python3 "$sources/with_$2.py" "$1" ;;
    esac
}

count() { wc -l <"$tmp/$1"; }
not_done() { grep -vxFf "$tmp/$1/done" "$tmp/$1/acknowledged"; }
give_up() { die "$about: $1: $2"$'\n'"$(tail -n 25 "$tmp/$1"/*.log | cut -c 1-300)"; }

# Gives each producer further jobs while it has fewer than 40 open ones. The end of this function ends their input.
feed() {
    local program input
    local -A inputs=() given=()
    for program in "${programs[@]}"; do
        exec {input}>"$tmp/$program/input"
        inputs[$program]=$input given[$program]=0
    done
    while sleep 0.2; do
        for program in "${programs[@]}"; do
            ((given[$program] - $(count "$program/done") < 40)) || continue
            seq $((given[$program] + 1)) $((given[$program] + 3)) >&"${inputs[$program]}"
            given[$program]=$((given[$program] + 3))
        done
    done
}

# Waits until each program has acknowledged and done further jobs.
programs_go_on() {
    local program file deadline=$((SECONDS + 120))
    local -A before=()
    for program in "${programs[@]}"; do
        for file in "$program"/{acknowledged,done}; do before[$file]=$(count "$file"); done
    done
    for file in "${!before[@]}"; do
        program=${file%/*}
        until (($(count "$file") >= before[$file] + 3)); do
            kill -0 "${producers[$program]}" "${workers[$program]:-$$}" 2>/dev/null || give_up "$program" 'it has ended'
            ((SECONDS < deadline)) || give_up "$program" "no further job is ${file#*/}"
            sleep 0.2
        done
    done
}

# start_cluster NODES [OPTIONS [OPTIONS OF POLICY]]
start_cluster() {
    local i ports=()
    cluster_new "$tmp" "$1" "${2:-} storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, policy = { interval_ms = 500, ${3:-} },
  redis = { address = '127.0.0.1:0', databases = { 'jobs', 'pages' }, timeout_ms = '2m' }," || die 'init failed'
    for ((i = 1; i <= $1; i++)); do
        ports[i]=$(free_port) || die 'there is no free port'
        sed -i "/redis =/s/:0/:${ports[i]}/" "$tmp/$i.lua"
        cluster_start "$i" || die "node $i did not start"
    done
    export REDIS_PORT=${ports[$1]} SENTINEL_PORTS="${ports[*]:1:3}"
    until_does "$f" namespace create jobs --mode redis
    until_does "$f" namespace create pages --mode redis
}

choose_region() { find_region "${hot_key[${programs[RANDOM % ${#programs[@]}]}]}"; }
is_led_by_another() { locate && { [ "$leader" != 4 ] || { "$f" region transfer-leader "$region" "$(tr -d 4 <<<"$stores" | cut -c 1)" && false; }; }; }

kill_leader() {
    choose_region
    until_does is_led_by_another
    locate
    [[ $leader = [1-3] ]] || leader=1
    cluster_kill "$leader"
    programs_go_on
    cluster_start "$leader" || die "node $leader did not start again"
}

disturb() {
    local program keys
    case_of "round $1, kill"
    kill_leader

    case_of "round $1, split"
    for program in "${programs[@]}"; do
        read -ra keys <<<"${split_keys[$program]}"
        until_does "$f" -n jobs region split "${keys[($1 - 1) % ${#keys[@]}]}"
    done
    programs_go_on

    case_of "round $1, move"
    choose_region
    until_does moves "$region" "$leader" "$(tr -d "$stores" <<<1234)"
    until_does has_left "$leader"
    programs_go_on

    case_of "round $1, kill after the split"
    kill_leader
}

jobs_have_split() { [ "$("$f" -n jobs region find bull:jobs:job-0 -o json | jq .id)" != "$("$f" -n jobs region find bull:jobs:wait -o json | jq .id)" ]; }

# BullMQ drains, cleans and obliterates so many jobs of 4 kB, on three nodes with 4 GiB. Their regions split by themselves,
# and the leader of the queue is killed during each step. With fewer jobs than 50,000, regions are smaller too.
remove_backlogs() {
    local step began
    start_cluster 3 "memory_bytes = '4GiB'," "params = { split = { max_bytes = $(((64 << 20) * $1 / 50000)), min_bytes = 1000 } }"
    until_says 0 redis-cli -p "$REDIS_PORT" exists nothing
    run 0 "$f" -n jobs region split bull:jobs:a # a queue that is whole would stay so at this size
    mkdir "$tmp/bullmq"
    for step in drain clean obliterate; do
        case_of "$step"
        timeout 1200 node "$sources/backlog.cjs" add "$1" >"$tmp/bullmq/add.log" 2>&1 || give_up bullmq 'the jobs are not added'
        until_does jobs_have_split
        find_region bull:jobs:wait
        began=$SECONDS
        setsid timeout 1200 node "$sources/backlog.cjs" $step "$1" >"$tmp/bullmq/$step.log" 2>&1 &
        workers[bullmq]=$!
        until_does grep -q begins "$tmp/bullmq/$step.log"
        sleep "$((RANDOM % 3 * $1 / 50000))"
        kill -0 "${workers[bullmq]}" || give_up bullmq 'it has ended before the kill'
        cluster_kill "$leader"
        wait "${workers[bullmq]}" || give_up bullmq 'it has failed'
        workers=()
        echo "$step: $1 jobs in $((SECONDS - began)) s; regions: $("$f" region list -o json | jq length)"
        cluster_start "$leader" || die "node $leader did not start again"
    done
    run 0 cluster_stop
}

if [ -n "${PROGRAMS_BACKLOG:-}" ]; then
    remove_backlogs "$PROGRAMS_BACKLOG"
    finish
    exit
elif [ -n "${PROGRAMS_ON_REDIS:-}" ]; then
    REDIS_PORT=$(free_port) && export REDIS_PORT
    setsid redis-server --bind 127.0.0.1 --port "$REDIS_PORT" --dir "$tmp" --save '' >"$tmp/redis.log" &
    workers[redis]=$!
    disturb() { programs_go_on; }
else
    start_cluster 4
    until_does "$f" policy pause # it would merge the small regions
fi
until_says 0 redis-cli -p "$REDIS_PORT" -n 1 exists nothing

case_of 'the programs start'
for program in "${programs[@]}"; do
    mkdir "$tmp/$program"
    mkfifo "$tmp/$program/input"
    touch "$tmp/$program"/{acknowledged,done}
    start_as produce "$program" <"$tmp/$program/input" >"$tmp/$program/acknowledged" 2>"$tmp/$program/producer.log" &
    producers[$program]=$!
    [[ $program != @(django|redlock) ]] || continue
    start_as work "$program" >"$tmp/$program/worker.log" 2>&1 &
    workers[$program]=$!
done
feed &
feeder=$!
programs_go_on
for ((round = 1; round <= ${PROGRAMS_ROUNDS:-1}; round++)); do disturb $round; done

case_of 'every acknowledged job is done'
kill $feeder
feeder='' deadline=$((SECONDS + 180))
for program in "${programs[@]}"; do
    while kill -0 "${producers[$program]}" 2>/dev/null || not_done "$program" >/dev/null; do
        ((SECONDS < deadline)) || give_up "$program" "it does not end; not done are: $(not_done "$program" | head | xargs)"
        sleep 0.2
    done
    wait "${producers[$program]}" || give_up "$program" 'its producer has failed'
    unset "producers[$program]"
    repeated=$(sort "$tmp/$program/done" | uniq -d | wc -l)
    echo "$program: jobs $(count "$program/acknowledged"), repeated $repeated"
    [ "$program" = bullmq ] || run 0 test "$repeated" = 0 # BullMQ repeats a job whose lock has expired
done
clean_up
workers=()
run 0 cluster_stop
finish
