-- Sydney gets a copy of the catalog for stale reads. It does not vote, so no write waits for it.
-- Clients there connect to any node in Sydney.
return {
  scope = { prefix = 'catalog/' },
  may_hold = function(store) return store.labels.zone ~= 'syd', 'it is too far away to vote' end,
  learners = 1,
  may_learn = function(store) return store.labels.zone == 'syd' end,
}
