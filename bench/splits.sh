# Divides the $keys keys of loadgen into a given number of regions. Source it after scripts/lib.sh, and set $dir.
# shellcheck shell=bash disable=SC2034,SC2154 # the variables of the benchmark

# With these parameters only the benchmark splits regions, and no replica moves to even out their numbers.
fixed_regions='policy = { params = { split = { max_ops = 1e9, max_bytes = 1e12, min_bytes = 1e11 }, balance = { moves_max = 0 } } },'

key_at() { printf 'k%015d\n' $((keys * $1 / $2)); } # key_at 1 4: the key after a quarter of all keys
region_ids() { "$flotilla" region list -o raw | cut -f3; }

# split_into COUNT [NAMESPACE]: halves regions until there are COUNT, and gives each store a third of the leaders.
split_into() {
    local parts i
    for ((parts = 2; parts < 2 * $1; parts *= 2)); do
        for ((i = 1; i < parts; i += 2)); do key_at $i $parts; done | head -n $(($1 - parts / 2)) >"$dir/keys"
        (($(region_ids | wc -l) >= parts)) || xargs -P 12 -n 1 "$flotilla" region split -n "${2:-default}" <"$dir/keys" >/dev/null
    done
    (($(region_ids | wc -l) == $1)) || die "there are $(region_ids | wc -l) regions instead of $1"
    # a transfer to the present leader is refused
    region_ids | awk '{ print $1, NR % 3 + 1 }' | xargs -P 12 -n 2 "$flotilla" region transfer-leader >/dev/null 2>&1
}
