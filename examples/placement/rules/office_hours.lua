-- The help desk's tickets are led where its office is open.
local function open_office(hour) return hour < 7 and 'syd' or hour < 14 and 'fra' or hour < 22 and 'nyc' or 'syd' end

return {
  scope = { prefix = 'ticket/' },
  prefer_leader = function(store, _, context) return store.labels.zone == open_office(context.hour) end,
}
