#!/usr/bin/env bash
# Lets the program of a release write its data into data/RELEASE (data/README.md). It builds that program from the
# history, and replaces no data that exists.
#
#   tests/isolated.sh tests/upgrade/make_data.sh RELEASE KIND...
#
# A kind is a function make_KIND below, with its arguments: access, 'policies 0.7-modules 0.3-full'.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/data-lib.sh
. tests/lib/data-lib.sh
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
clean_up() { stop follower; stop standby; stop_nodes KILL; }

[ $# -ge 2 ] || die 'usage: make_data.sh RELEASE KIND...'
release=$1
build_released "$release"
f=$released

# new_nodes COUNT [HTTP_OPTIONS]: the nodes c1, c2 ... in the zones z1, z2 ...
new_nodes() {
    local i stores=''
    mkdir "$nodes"
    for i in $(seq "$1"); do stores+="{ id = $i, address = '127.0.0.1:2081$i' }, "; done
    for i in $(seq "$1"); do
        cat >"$nodes/c$i.lua" <<LUA
return { data_dir = 'c$i', address = '127.0.0.1:2081$i', http = { address = '127.0.0.1:2089$i', ${2:-} },
  init = { store_id = $i, cluster_id = '0123456789abcdef0123456789abcdef' },
  cluster = { stores = { $stores}, labels = 'zone=z$i' }, policy = { interval_ms = 500 },
  storage = { segment_bytes = '1MiB', spare_segments = 1, ballast_bytes = 0 } }
LUA
        run 0 env -C "$nodes" "$f" init --config "c$i.lua"
    done
}

# pack NAME: kills the nodes, and saves their folder without the logs of RocksDB
pack() {
    local archive=$data/$release/$1.tar.zst
    stop_nodes KILL
    finish || die "$archive is not written"
    mkdir -p "$data/$release"
    tar -c -C "$nodes" --sort=name --numeric-owner --exclude 'LOG*' --exclude '*.sock' . >"$tmp/nodes.tar" || die 'tar has failed'
    zstd -q -12 --long "$tmp/nodes.tar" -o "$archive" </dev/null || die "$archive is not written"
    rm -r "$nodes"
}

# Users, a password and a revocation, in a cluster that makes its own certificates. Only c3 has the last eventual writes.
make_access() {
    local name
    local -x FLOTILLA_CERTS=$nodes/anna
    new_nodes 3
    run 0 "$f" cert authority "$nodes/tls" --days 36500
    for name in c1 c2 c3; do cp -r "$nodes/tls" "$nodes/$name/"; done
    for name in anna shop eve; do run 0 "$f" cert user "$nodes/tls" "$nodes/$name" --days 36000; done
    start_nodes
    until_does "$f" user create anna
    for name in shop bob eve; do run 0 "$f" user create $name; done
    run 0 "$f" user grant shop write -n default --prefix shop/
    for name in bob eve; do run 0 "$f" user grant $name read -n default; done
    run 0 "$f" user password bob --file <(echo secret)
    run 0 "$f" kv put shop/k v
    until_says v "$f" --certs "$nodes/eve" kv get shop/k
    run 0 "$f" cert revoke eve
    run 0 "$f" namespace create carts --mode eventual
    run 0 "$f" namespace create tags --mode eventual --merge union
    for name in changed deleted; do until_does "$f" -n carts kv put $name early; done
    until_does "$f" -n tags kv put k early
    for name in c1 c2 c3; do until_says early "$f" -e "$(address_of $name)" -n tags kv get k; done
    until_does "$f" backup create "$nodes/users.backup"

    kill -9 "${node_pids[@]:0:2}"
    FLOTILLA_ENDPOINT=$(address_of c3)
    for name in changed new; do until_does "$f" -n carts kv put $name pending; done
    run 0 "$f" -n carts kv delete deleted
    run 0 "$f" -n tags kv put k pending
    pack access
}

# make_idempotency [RELEASE]: two writes with an Idempotency-Key. On the store of an earlier release, their records have
# its format. They last for a day, so the file `made` has their time.
make_idempotency() {
    if [ $# = 0 ]; then
        new_nodes 1 'data_api = true'
        start_nodes
        until_does "$f" namespace create shop --mode txn
    else
        unpack_nodes "$data/$1/one.tar.zst"
        sed -i "s/'127.0.0.1:20790'/'127.0.0.1:20891', data_api = true/" "$nodes/one.lua"
        start_nodes
    fi
    until_says '"sum":"1"' add_once first
    until_says '"sum":"2"' add_once second
    date +%s >"$nodes/made"
    pack "idempotency${1:+-of-$1}"
}

# push_copy RELEASE-PART: pushes some or all shipped files of a release. Their split.lua is changed: it splits small
# regions, and has this name in its reason.
push_copy() {
    local copy files
    case ${1#*-} in
    modules) files=(split.lua placement.lua repair.lua lib/answer.lua) ;;
    round) files=(split.lua lib/round.lua) ;;
    full) files=(.) ;;
    esac
    copy=$(mktemp -dp "$tmp")
    git archive "$(commit_of "${1%-*}"):lua" "${files[@]}" | tar -x -C "$copy" --exclude={'*.md',types,eventual}
    sed -i "s/64 \* 1024 \* 1024/20000/; s/over max_bytes/says $1, over max_bytes/" "$copy/split.lua"
    run 0 "$f" policy push "$copy" --yes --no-preview --message "$1"
}

# make_policies RELEASE-PART...: a revision with each of these copies. The last one is in force.
make_policies() {
    local name
    new_nodes 1
    start_nodes
    until_does "$f" kv scan
    for name; do
        push_copy "$name"
        echo "$name" >>"$nodes/revisions"
    done
    pack policies
}

# make_old_backup RELEASE: a backup by the program of this earlier release, which knows no revisions of the policy.
make_old_backup() {
    new_nodes 1
    start_nodes
    until_does "$f" kv put k v
    run 0 "$f" namespace create gone
    run 0 "$f" -n gone kv put k v
    push_copy "$release-modules"
    run 0 "$f" policy set repair.replicas 5
    run 0 "$f" namespace drop gone --yes
    build_released "$1"
    until_does "$released" backup create "$nodes/old.backup"
    pack old_backup
}

# write_tenants VALUE: changes rows of several kinds
write_tenants() {
    until_does "$f" -n tenant-a kv put "$1" "$1"
    run 0 "$f" -n tenant-a kv put last "$1"
    run 0 "$f" -n tenant-b txn put "$1" "$1" add count 1
    printf '%s\n' "HSET hash $1 1" "RPUSH list $1" "ZADD zset ${#1} $1" | resp >/dev/null
}

# A family of namespaces with a rule and a quota, of which one is full. The standby lacks the last changes of the
# repository, and that lacks the last writes: they wait on the stores.
make_tenants() {
    local repo=$nodes/repository second=127.0.0.1:20800 stores i
    mkdir -p "$tmp/policy"/{rules,quotas}
    echo "return { scope = { namespace = 'tenant-*' }, may_lead = function(store) return store.labels.zone == 'z3' end }" \
        >"$tmp/policy/rules/tenants.lua"
    echo "return { { namespace = 'tenant-*', bytes = '100KiB', ops_per_s = 5000 }, { namespace = 'tenant-b', weight = 2 } }" \
        >"$tmp/policy/quotas/tenants.lua"
    new_nodes 3
    sed -i "2i\  redis = { address = '127.0.0.1:20873' }," "$nodes/c3.lua"
    start_nodes
    stores=$FLOTILLA_ENDPOINT
    until_does "$f" policy push "$tmp/policy" --yes --no-preview
    for i in a full; do run 0 "$f" namespace create tenant-$i --wait --timeout 60000; done
    run 0 "$f" namespace create tenant-b --mode txn --wait --timeout 60000
    fill tenant-full 150
    until_says $'tenant-full\tfull' "$f" quota list -o raw
    write_tenants backed-up

    run 0 "$f" backup init "$repo" --keys "$tmp/keys"
    cp -r "$tmp/keys" "$nodes/test-keys"
    start_follower --every 500ms
    until_says 'is verified' cat "$tmp/follower"
    write_tenants standing-by
    echo "return { data_dir = 'standby', address = '$second', http = { address = '' }, cluster = { labels = 'zone=z3' },
  redis = { address = '127.0.0.1:20860' }, storage = { segment_bytes = '1MiB', spare_segments = 1, ballast_bytes = 0 } }" \
        >"$nodes/standby.lua"
    run 0 env -C "$nodes" "$f" init --config standby.lua
    start_nodes standby
    until_does "$f" store list
    FLOTILLA_ENDPOINT=$stores
    start_standby
    until_does has_reached "$(now)" -e "$second"
    stop standby
    write_tenants saved
    until_does has_reached "$(now)"
    stop follower
    write_tenants waiting
    tenant_rows >"$nodes/rows"
    pack tenants
}

# make_reopened RELEASE one|three finalized|unfinalized: this release runs on the stores of an earlier one.
make_reopened() {
    unpack_nodes "$data/$1/$2.tar.zst"
    start_nodes
    until_does "$f" -n notes kv put opened-by "$release"
    [ "$3" = unfinalized ] || until_does "$f" cluster finalize
    sleep 15 # for its periodic work
    pack "$2-of-$1-$3"
}

for kind in "${@:2}"; do
    case_of "$kind"
    # shellcheck disable=SC2086 # the words are arguments
    make_$kind || die "no data of the kind $kind"
done
