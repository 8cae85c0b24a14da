-- A region that serves more than half of the cluster's reads is led by a store with the flag `fast`.
return {
  prefer_leader = function(store, _, context)
    local share = context.region.reads_per_s / math.max(context.cluster.reads_per_s, 1)
    return share > 0.5 and store.flags.fast == true
  end,
}
