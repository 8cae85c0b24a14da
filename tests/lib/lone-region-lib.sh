# A region of 12 MB with a single replica, on one of two stores: what a copy loses is lost. Source it after gate.sh.
# shellcheck shell=bash disable=SC2154 # the variables of gate.sh
region_id() { "$flotilla" -n large region find k -o json | jq .id; }
stores() { "$flotilla" region list -o raw | awk -F'\t' -v id="$(region_id)" '$3 == id { gsub(/[^0-9,]/, "", $8); print $8 }'; }
has_one_replica() { [[ $(stores) = ? ]]; }
is_on() { [ "$(stores)" = "$1" ] || { "$flotilla" region move "$(region_id)" $((3 - $1)) "$1" && false; }; }
has_all_rows() { "$flotilla" -n large kv scan --limit 100000 -o raw | cmp - "$gate_dir/rows"; }
move_to() {
    for store in "$@"; do
        gate_until "the region is on store $store" is_on "$store"
        gate_until "store $store has all rows" has_all_rows
    done
}
is_space_free() { [ -z "$(find "$gate_dir" -name '*.sst' -size +1M)" ]; }

write_lone_region() {
    gate_until 'a namespace' "$flotilla" namespace create large --replicas 1
    head -c 9000000 /dev/urandom | base64 -w 1000 | awk '{ printf "k%05d\t%s\n", NR, $0 }' >"$gate_dir/rows"
    gate_until 'the rows are written' "$flotilla" -n large kv load --no-header --separator tab "$gate_dir/rows"
    gate_until 'the region has one replica' has_one_replica
}
