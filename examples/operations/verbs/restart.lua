-- One step of a rolling restart by zone. The flag `restart` remembers how often a store had started when its turn came.
local function run(arguments, host)
  local function any_store(test)
    for _, store in ipairs(host.verb 'store.list') do if test(store) then return true end end
  end
  local function is_next(s) return arguments.zone and s.labels.zone == arguments.zone and s.state == 'up' end
  local function is_pending(s) return s.flags.restart and not is_next(s) and (s.starts <= s.flags.restart or s.state ~= 'up') end
  if arguments.zone and not any_store(is_next) then error('no store is up in the zone ' .. arguments.zone, 0) end
  host.wait('the zone before has restarted', function() return not any_store(is_pending) and host.verb('region.check').ok end)
  for _, s in ipairs(host.verb 'store.list') do
    local flags = is_next(s) and { restart = s.starts, maintenance = '30m' } or s.flags.restart and { restart = '', maintenance = '' }
    if flags then host.verb('store.set', { id = s.id, flags = flags }) end
  end
  host.wait('its leaders have left', function() return not any_store(function(s) return is_next(s) and s.leaders > 0 end) end)
  return arguments.zone and 'restart the nodes of ' .. arguments.zone or 'done'
end
return { name = 'restart.next', doc = 'Waits until the nodes of a zone may restart.', run = run,
  args = { { name = 'zone', type = 'string', doc = 'the label of its stores; none: ends the rolling restart' } } }
