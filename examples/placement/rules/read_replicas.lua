-- Sydney gets a copy of the catalog for stale reads. It does not vote, so no write waits for it.
-- Clients there name its node as their first endpoint. It answers without asking the leader only
-- if the region was written within the staleness that the read allows.
return {
  scope = { prefix = 'catalog/' },
  may_hold = function(store) return store.labels.zone ~= 'syd', 'it is too far away to vote' end,
  learners = 1,
  may_learn = function(store) return store.labels.zone == 'syd' end,
}
