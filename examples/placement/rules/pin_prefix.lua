-- The keys of European customers stay on stores in Europe, whatever fails.
return {
  scope = { prefix = 'eu/' },
  may_hold = function(store) return store.labels.area == 'eu', 'it is outside of Europe' end,
}
