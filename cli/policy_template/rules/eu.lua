-- European customers stay in Europe, and are served from Frankfurt if possible.
-- Stores get their labels from their configs: cluster = { labels = 'area=eu,zone=fra' }.
---@type kv.Rule
return {
  scope = { namespace = 'default', prefix = 'eu/' },
  may_hold = function(store) return store.labels.area == 'eu' end,
  prefer_leader = function(store) return store.labels.zone == 'fra' and 1 or 0 end,
}
