-- Drains a store whose disk has been slow for half an hour. One store at a time, and only while all others are up.
local SLOW_MS, LASTING_MS = 100, 30 * 60 * 1000
return {
  every = '5m', rights = { 'operate' },
  run = function(host, slow_since, now_ms)
    local slow, others = {}, 0
    for _, store in ipairs(host.verb 'store.list') do
      local id = tostring(store.id)
      slow_since[id] = store.sync_ms > SLOW_MS and (slow_since[id] or now_ms) or nil
      if store.state == 'down' or store.state == 'draining' then return ('store %s is %s'):format(id, store.state) end
      if store.state == 'up' and slow_since[id] then slow[#slow + 1] = id elseif store.state == 'up' then others = others + 1 end
    end
    if #slow ~= 1 or others < 3 then return ('%d slow stores, %d others'):format(#slow, others) end
    if now_ms - slow_since[slow[1]] < LASTING_MS then return ('store %s is slow'):format(slow[1]) end
    host.verb('store.drain', { id = slow[1] })
    return ('began to drain store %s'):format(slow[1])
  end,
}
