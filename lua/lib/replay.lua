-- What `flotilla policy preview` and flotilla.sim both need to capture a cluster, and to run it until it is at rest.

local replay = {}

local DAY_MS = 24 * 3600000
local QUIET_MIN_MS = 30000
local QUIET_MARGIN_MS = 10000 -- two plans

--- Returns the text of a capture, which the PD leader sends in pages. It begins anew if the stores, the policy or the
--- PD leader change meanwhile.
---@param call fun(name: string, arguments: table): table
---@param sleep fun(ms: integer)
---@param history_ms? number  of recorded load; default: all
---@param has_enough? fun(cursor: table): boolean  true: the rest is left out
---@return string
function replay.capture(call, sleep, history_ms, has_enough)
  local texts, cursor = {}, {}
  repeat
    cursor.round_trips = true -- a PD leader of release 0.7 leaves them out otherwise
    cursor.history_ms = history_ms or DAY_MS
    local page = call('policy.capture', { cursor = cursor })
    if page.is_first then texts = {} end
    texts[#texts + 1], cursor = page.text, page.cursor
    if page.wait_ms then sleep(page.wait_ms) end
  until not cursor or has_enough and has_enough(cursor)
  return table.concat(texts)
end

--- Returns after how long without a proposal the policies have nothing left to do. They hold a proposal back while its
--- region cools down and then until its cause has lasted, while a new region settles, and until a slow store has been
--- well for a while. The hour before a merge is not waited for.
---@param policies table[]  as in the result of policy.list
---@return number quiet_ms
---@return number max_down_ms  after so long a store that is down loses its replicas
function replay.delays(policies)
  local cooldown_ms, lasting_ms, other_ms, down_ms = 0, 0, 0, 0
  for _, policy in ipairs(policies) do
    local function ms(name) return tonumber(policy.params[name]) or 0 end
    if policy.kind == 'placement' then cooldown_ms = math.max(ms 'cooldown_ms', ms 'rest_ms') end
    lasting_ms, other_ms = math.max(lasting_ms, ms 'lasting_ms'), math.max(other_ms, ms 'settle_ms', ms 'well_ms')
    down_ms = math.max(down_ms, ms 'max_down_ms')
  end
  return math.max(QUIET_MIN_MS, math.max(cooldown_ms + lasting_ms, other_ms) + QUIET_MARGIN_MS), down_ms
end

return replay
