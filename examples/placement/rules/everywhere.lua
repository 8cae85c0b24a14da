-- Europe votes on the settings, and every other store has a copy of them for stale reads.
return {
  scope = { prefix = 'settings/' },
  may_hold = function(store) return store.labels.area == 'eu' end,
  learners = 'all',
  may_learn = function() return true end,
}
