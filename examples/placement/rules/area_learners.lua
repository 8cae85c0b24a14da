-- Europe votes on the prices. America has many readers and gets two copies, Australia one.
return {
  scope = { prefix = 'price/' },
  may_hold = function(store) return store.labels.area == 'eu' end,
  may_learn = function(store) return store.labels.area ~= 'eu' end,
  learners = { area = { us = 2, au = 1 } },
}
