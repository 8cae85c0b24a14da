-- A region whose calls take much CPU time, however few they are, is led by a store with the flag `fast`.
return {
  params = { cpu_ms = { type = 'number', default = '200ms', doc = 'calls that run longer in each second are costly' } },
  prefer_leader = function(store, params, context)
    return context.region.cpu_ms_per_s > params.cpu_ms and store.flags.fast == true
  end,
}
