-- Frankfurt should lead the queue, but no store more than two of its regions.
return {
  scope = { prefix = 'queue/' },
  prefer_leader = function(store) return store.labels.zone == 'fra' end,
  max_leaders = 2,
}
