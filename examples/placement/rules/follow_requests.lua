-- Each region of the sessions is led in the zone that sends most of its requests.
return {
  scope = { prefix = 'session/' },
  prefer_leader = function(store, _, context) return context.region.request_zones[store.labels.zone] end,
}
