-- flotilla: lib/warm_up.lua
--
-- A store that has just started has cold caches. With `placement.leaders_per_min` it gets its leaders back gradually:
-- it earns so many transfers a minute, and `is_cold` while it has used them all. Passes that can wait then send it none.
--
--   transfers |        .--  it is warm once it has earned one for each of its replicas
--             |   .--''
--             '--'--------  time since it has started, and may lead
--
-- A new PD leader does not know which stores have just started, so all of them warm up.

local warm_up = {}

local MINUTE_MS = 60000

---@class kv.WarmUp what plans remember of a store
---@field starts number  its count of starts
---@field since number
---@field earned number  transfers of leaders to it
---@field used integer
---@field is_over? boolean

--- Sets `warm_up` and `is_cold` of the stores.
---@param round kv.Round
---@param earlier table<string, kv.WarmUp>  by store
---@return table<string, kv.WarmUp>?  the same for the next plan
function warm_up.measure(round, earlier)
  local per_min, now, known = round.stores.params.leaders_per_min or 0, round.view.now, {}
  if per_min == 0 then return nil end
  for reported in round.view:stores() do
    local id, store = tostring(reported.id), round.stores.by_id[reported.id]
    local own, may_lead = earlier[id], store.serves and not store.maintenance and not store.no_leaders
    if not own or not may_lead or own.starts ~= reported.starts or round:was_away_since(own.since) then
      own = { starts = reported.starts, since = now, earned = 0, used = 0 }
    end
    own.earned = math.floor(per_min * (now - own.since) / MINUTE_MS)
    own.is_over = own.is_over or own.earned > reported.expected.regions
    if not own.is_over then store.warm_up, store.is_cold = own, own.used >= own.earned end
    known[id] = own
  end
  return known
end

--- Counts the transfer of a leader to the store.
---@param store kv.Standing
function warm_up.count(store)
  local own = store.warm_up
  if not own then return end
  own.used = own.used + 1
  store.is_cold = own.used >= own.earned
end

return warm_up
