# Reads the rows that releases have stored (tests/upgrade/data/README.md). Source it after data-lib.sh.
#
# `rows` prints the text whose sum is the release's `digest`. If the output of a command changes, adapt the code here.
# What differs between the copies of a release's data (versions, stamps, expiry times) was noted in the namespace
# "notes". It is compared here, and only the result is printed. Many checks print only their failure, and the last ones
# change the data.
#
#   $release   whose rows these are
#   $copy      one, three, or restored; a restored copy has come from "${backups[@]}"
# shellcheck shell=bash disable=SC2154

since() { printf '%s\n' "$1" "$release" | sort -CV; }
is_restored() { [ "$copy" = restored ]; }
note() { "$f" -n notes kv get "$1" -o raw; }
patiently() { "$f" --timeout 60000 "$@"; }
call() { printf '%s\n' "$(patiently call -n "$1" -o raw -- "${@:2}" 2>&1)"; }
prints() { [ "$("${@:2}")" = "$1" ]; }
mentions() { [[ $("${@:2}") = *"$1"* ]]; }
# expect TEXT COMMAND...: prints nothing if the command prints this text
expect() {
    local have
    have=$("${@:2}")
    [ "$have" = "$1" ] || echo "${*:2}: \"$have\", not \"$1\""
}
eventually() { soon prints "$@" || expect "$@"; }
# pick PATTERN: the fields of JSON whose names match, sorted
pick() { tr -d ' \n' | grep -oE "\"($1)\":[^,}]*" | LC_ALL=C sort -u; }
replies() { printf '%s\n' "$@" | resp | sed 's/.* -> //' | tr -d '\n '; }

# dump NAMESPACE [--cas]: the raw or the versioned keys
dump() {
    patiently -n "$1" kv dump "${2:---raw}" --no-expiry --no-timers 2>/dev/null |
        sed -nE 's/,?"dump":("[^"]*"|\{[^}]*\}|[0-9]+)//; /"key/p'
}
count() { dump "$@" | wc -l; }

rows() {
    rows_of_modes
    since 0.3 || return 0
    rows_of_transactions
    if since 0.4; then
        rows_of_app
        rows_of_history
        resp <"$data/0.4/redis.txt"
    fi
    if since 0.5; then
        rows_of_tables
        rows_of_jobs
        dump bulk | sha256sum # of three replicas, one has arrived as a file
        resp <"$data/0.5/redis.txt"
        check_unfinished_work
    fi
    ! since 0.6 || rows_of_pauses
    rows_of_policy
    is_restored || check_stores
    check_writes
}

rows_of_modes() {
    local name key
    dump default
    dump default --cas
    dump orders
    since 0.2 || return 0
    for name in events accounts carts scores; do dump $name; done
    if since 0.3; then
        for name in app grown customers reused; do dump $name; done
        "$f" -n grown kv scan --reverse --limit 50 -o raw 2>/dev/null
        for key in {alice,m,zoe}/7; do "$f" -n customers kv get "$key" -o raw && echo; done
        for key in k0007 k0207 k0399; do "$f" -n grown kv get $key -o raw && echo; done
    fi
    for key in door:{0,1,2}; do
        "$f" -n facts assert query "$key" --limit 0 -o json | grep -oE '"(id|object)": *"[^"]*"' | tr -d ' '
    done

    # Dropped namespaces stay away: "gone" was dropped before the full backup, "late" and "oldshop" after it.
    if since 0.4; then
        "$f" namespace list -o json | fields name mode history_s | grep -v '^bulkgone' | LC_ALL=C sort
    elif since 0.3; then
        "$f" namespace list -o json | grep -oE '"(name|mode)": *"[^"]*"' | tr -d ' ' | paste - - | LC_ALL=C sort
    fi
}

versions() { dump app --cas | grep -oE '"version": *"?[0-9]+' | tr -dc '0-9\n' | if since 0.4; then sha256sum; else cat; fi; }
expiry() { "$f" -n app lease show "$1" -o json | pick 'expires[a-z_]*|lease|token'; }

rows_of_transactions() {
    local key keys=(ttl/1 ttl/2) noted
    ! since 0.4 || keys+=(ttl/set ttl/kept)
    prints "$(note versions)" versions && echo 'versions are kept'
    "$f" -n app txn if-absent a0010 if-absent h0020 if-absent p0030 if-value a0011 v11 get h0021 >/dev/null &&
        echo 'deleted keys are absent'
    for key in "${keys[@]}" lease/worker; do
        noted=$(note "expiry/$key") && prints "$noted" expiry "$key" && echo "the expiry of $key is kept"
    done
    ! since 0.4 || { "$f" -n app kv ttl ttl/removed -o json | tr -d ' \n' && echo; }
    # Transfers between three regions were under way at the kill. Their locks end within seconds.
    patiently -n bank txn scan acct/ -o raw | awk '/^acct/ { n++; sum += $NF } END { print n " accounts have " sum }'
}

# pulled ARGUMENT...: runs `flotilla ARGUMENT... FOLDER`
pulled() { rm -rf "$tmp/pulled" && "$f" "$@" "$tmp/pulled" >/dev/null 2>&1; }
revisions() { "$f" app history -n shop -o json | fields revision message | LC_ALL=C sort | tr '\n' ';'; }

# The app's files, its timers, and calls over regions that were under way at the kill.
rows_of_app() {
    pulled app pull -n shop && (cd "$tmp/pulled" && find lib procedures -type f | LC_ALL=C sort | xargs tail -n +1)
    {
        call shop edition
        call shop pending hold/{apple,pear,plum,fig} zone/{far,many/1,many/200}
        call shop total
    } | grep -oE '^[a-z0-9]+$|[a-z0-9/]+:(yes|no)'
    patiently -n shop txn scan stock/ scan fired/ -o raw | cut -f1,3
    ! is_restored || return 0 # a backup has only the last revision
    expect '1 first;2 second;3 faulty;4;5 third;' revisions
    pulled app pull -n shop --revision 3
    grep -qs faulty "$tmp/pulled/lib/edition.lua" || echo 'revision 3 of the app is lost'
}

history_of_key() { "$f" -n ledger kv history account/ada "$@" -o json 2>/dev/null | fields kind value; }
snapshot() { "$f" -n "$1" kv scan "${@:2}" -o json | fields key value; }

rows_of_history() {
    local stamp
    patiently -n ledger kv dump --at now --no-timers 2>/dev/null | grep -oE '"(key|value)":"[^"]*"' | paste - -
    history_of_key --limit 1
    stamp=$(note stamp) || echo 'a note is lost'
    # Backups have no history, and it ends after 30 days.
    ! is_restored && (($(date +%s) < (stamp >> 16) / 1000 + 29 * 86400)) || return 0
    expect $'put 40\ndelete\nput 70\nput 100' history_of_key
    expect $'account/ada 70\naccount/bob 30\naccount/zoe 1' snapshot ledger --prefix account/ --at "$stamp"
}

stages() { patiently app status -n "$1" -o json | jq -r '.indexes[] | "\(.index) \(.stage)"'; }
entries() { patiently -n club kv scan --parts --prefix "('$1')" --limit 0 --hex -o raw 2>/dev/null; }

# The bytes of rows and entries, reads through the indexes, a stopped and a removed index, keys of parts, and settings.
rows_of_tables() {
    local name
    for name in users users.by_email users.by_city orders orders.by_day guests parts; do
        entries $name | awk -F'\t' '{ print $1, $NF }'
    done
    "$f" -n club kv get --parts "('parts', -1.5, 5)" -o raw && echo
    for name in 'users by_email' 'users by_city' 'users by_city Oslo' 'orders by_day ada' 'guests by_phone'; do
        # shellcheck disable=SC2086 # the words are arguments
        echo "$name: $(call club look $name)"
    done
    call club digits
    "$f" -n club kv ttl --parts "('users', -5)" -o json | grep -q '"ttl_ms": *"\?[1-9]' && echo 'a row has its expiry'
    eventually '' entries users.by_age
    stages club | grep -v '^visits' | LC_ALL=C sort
}

values() { patiently -n work kv scan --prefix "$1" --limit 0 -o raw 2>/dev/null | awk -F'\t' '{ print $NF }' | xargs; }
has_ticked() { [ "$(values count/ticks)" -gt "$1" ]; }

# Jobs that have stopped or fail, a range that a job has deleted, and periodic timers.
rows_of_jobs() {
    local name
    for name in refused broken; do "$f" app timers -n work --job $name -o json | pick 'state|count|key' | xargs; done
    for name in stop/ fail/ old/; do echo "$name $(values $name)"; done
    for name in clock rare ended; do echo "$name: $("$f" app timers -n work $name -o raw 2>/dev/null | cut -f1,2)"; done
    soon has_ticked "$(values count/ticks)" && echo 'the periodic timer runs'
}

# An index and a job were half done, held by keys that have expired since. They must go on by themselves.
check_unfinished_work() {
    local name first=1000
    soon mentions 'visits.by_page ready' stages club || echo 'the half-built index is not ready'
    expect "$(seq 1 7 800 | grep -vx 400 | xargs)" call club look visits by_page p1
    for name in visits users orders; do
        patiently app indexes $name -n club >/dev/null 2>&1 || echo "an index of $name does not agree with its rows"
    done
    eventually "$(seq 1000 1599 | xargs)" values price/
    eventually 1 values count/1000
    ! is_restored || first=0 # this job began after the last backup, and ran at the kill
    eventually "$(seq $first $((first + 599)) | xargs)" values slow/
    expect "['stays']" replies 'HKEYS n:lying'
}

# "still" was restored with --paused: its key "brief" is long overdue. The app of "held" is paused. It has a timer that
# is due, a truncation that has not begun, and two indexes that stand in for their successors.
rows_of_pauses() {
    dump diary
    echo "brief: $("$f" -n still kv get brief -o raw)"
    call held act look
    mentions 'duplicate: people.mail' call held act join 99 m7 t0 && echo 'the old unique index holds'
}

rows_of_policy() {
    local files=(rules/keep.lua) rules=keep
    ! since 0.4 || files+=(rules/newer.lua) rules+='|spread|layout|copies|close|apart|reserved'
    ! since 0.5 || files+=(rules/newest.lua) rules+='|capped|near|tenant'
    ! since 0.6 || files+=(rules/sixth.lua passes/idle.lua guards/calm.lua) rules+='|urgent|named'
    files+=(verbs/greet.lua)
    ! since 0.4 || files+=(jobs/count.lua alerts/quiet.lua)
    soon "$f" admin greet who=world # until the node has loaded it
    pulled policy pull && (cd "$tmp/pulled" && cat "${files[@]}")
    "$f" admin greet who=world -o raw
    soon mentions '"keep"' "$f" policy rules -o json
    "$f" policy rules -o json | tr -d ' \n' | grep -oE "\"name\":\"($rules)\"|\"avoid\":\"[^\"]*\"" | LC_ALL=C sort -u
    since 0.4 && soon mentions 'has counted' "$f" policy jobs -o json && echo 'the job runs'
    since 0.6 || return 0
    soon mentions '"calm"' "$f" policy guards -o json && echo 'the guard runs'
    is_restored || soon mentions '"left_ms"' "$f" policy guards -o json || echo 'the trial of the policy is lost'
}

flags() { "$f" store show 1 -o json | pick 'weight|tier|rack|spare' | xargs; }
states() { "$f" store list -o json | fields state | xargs; }
has_healed() {
    local said
    said=$("$f" region check -o json 2>&1)
    [[ $said = *'"ok"'* && $said != *damaged* ]]
}

# Lets each replica of the namespace "bulk" lead, and answer.
has_equal_replicas() {
    local region stores store
    read -r region stores < <("$f" region find -n bulk b0100 -o json | jq -r '[.id, .peers[].store] | join(" ")')
    [ "$(for store in $stores; do
        "$f" region transfer-leader "$region" "$store" >/dev/null || echo "$store does not lead"
        dump bulk | sha256sum
    done | uniq -c | awk '{ print $1 }')" = 3 ]
}

# What no backup has.
check_stores() {
    expect 'rack:7 spare:true tier:ssd weight:2' flags
    if since 0.5; then
        mentions "'xE'" replies 'CONFIG GET notify-keyspace-events' || echo 'the setting of notifications is lost'
        ! "$f" -n bulkgone kv scan --limit 1 >/dev/null 2>&1 || echo 'a dropped namespace is back'
    fi
    [ "$copy" = three ] && since 0.4 || return 0
    eventually 'up up up up' states # the third machine has two stores
    since 0.5 || return 0
    mentions '"name": "00000002-' "$f" backup status -o json || echo 'the cluster has forgotten its last backup'
    soon has_healed || echo 'the damaged store does not heal'
    soon has_equal_replicas || echo 'the replicas of the copied region differ'
    since 0.6 || return 0
    mentions '"changes_time": "2' "$f" backup status -o json || echo 'the cluster has forgotten its follower'
}

distinct_stages() { stages "$1" | cut -d' ' -f2 | sort -u; }

# The data goes on where it was.
check_writes() {
    local name
    "$f" -n app lease revoke lease/worker >/dev/null
    soon "$f" -n app txn if-absent attached/1 if-absent attached/2 get counter || echo 'keys have outlived their lease'

    since 0.4 || return 0
    expect "'9-0'[['stream',[['6-0',['n','6']]]]]25'b'11['again']11['a','b']" replies 'XADD stream 9-* n 9' \
        'XREADGROUP GROUP workers cy COUNT 1 STREAMS stream >' 'XACK stream workers 2-0 3-0 4-0' 'RPUSH list last' \
        'LPOP list' 'HSET wide f0001 x new y' 'SADD doomed again' 'SMEMBERS doomed' 'DEL wide' 'HSET wide a b' 'HGETALL wide'
    if ! is_restored; then
        patiently app rollback -n shop --to 1 >/dev/null 2>&1
        expect first call shop edition
    fi

    since 0.5 || return 0
    mentions 'must be unique' call club join 2000 seven@example.com Rome || echo 'a unique index takes a duplicate'
    call club join 8 eight@example.com Oslo >/dev/null
    expect '-5 8 7' call club look users by_city Oslo
    expect "812999['lowest','-2','first','-1']29971[1]0111" replies 'FCALL till_add 1 n:till 1' 'ZADD n:ranks -2 lowest' \
        'ZRANK n:ranks last' 'ZPOPMIN n:ranks 2' 'ZRANK n:ranks last' 'HSET n:packed b again' \
        'HPERSIST n:fields FIELDS 1 far' 'PFADD n:sparse e1' 'SETBIT n:bits 9000000 0' 'BITCOUNT n:bits'

    since 0.6 || return 0
    for name in held still; do patiently app resume -n $name >/dev/null 2>&1; done
    eventually 't1: 55 49 43 37 31 61 25 19 7 1; m7: 7; ready: true; scraps: 0; rings: 1' call held act look
    eventually ready distinct_stages held
    patiently app indexes -n held >/dev/null 2>&1 || echo 'a successor does not agree with its rows'
    soon "$f" -n still txn if-absent brief || echo 'the time of the paused copy does not go on'
}
