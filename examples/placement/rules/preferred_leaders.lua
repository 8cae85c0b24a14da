-- The shop's clients are in Frankfurt, so its regions are led there; if that is not possible, in Amsterdam.
-- A node's config can name other zones: policy.params['rules.preferred_leaders'] = { first = 'nyc' }
return {
  scope = { prefix = 'shop/' },
  params = {
    first = { type = 'string', default = 'fra', doc = 'the zone that should lead' },
    second = { type = 'string', default = 'ams', doc = 'the zone that leads if the first one cannot' },
  },
  prefer_leader = function(store, params)
    return store.labels.zone == params.first and 2 or store.labels.zone == params.second and 1 or 0
  end,
}
