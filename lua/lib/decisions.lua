-- Formats the decisions of the placement driver for people: one row for each proposal.
--
--   time      by           what                reason                 result
--   09:31:04  policies     move 7 from 1 to 4  store 1 is draining    done after 3.2 s
--   09:31:05  admin:uid 0  split 7 at 1:k5     a person asked for it  SERVER_IS_BUSY: a step of the region is under way
--
-- A plan that failed, or proposed nothing, has a row too.

local readable_key = require 'lib.readable_key'

-- Returns a time of day such as 09:31:04, in UTC as in the log.
local function clock(at_ms)
  local seconds = math.floor(at_ms / 1000) % 86400
  return ('%02d:%02d:%02d'):format(math.floor(seconds / 3600), math.floor(seconds / 60) % 60, seconds % 60)
end

-- Returns what is proposed, such as "move 7 from 1 to 4".
local function describe(p)
  local words = { p.kind, tostring(p.region) }
  local function add(word, value)
    if value then words[#words + 1] = word .. ' ' .. tostring(value) end
  end
  add('from', p.from)
  add('to', p.to)
  add('at', p.key and readable_key(p.key))
  return table.concat(words, ' ')
end

-- Returns the text for the column `result`: why the proposal was refused, or what came of it.
local function result(p)
  if not p.accepted then return ('%s: %s'):format(p.code, p.verdict) end
  return p.outcome ~= '' and p.outcome or 'under way'
end

local function row(decision, what, reason, result_text)
  local repeats = decision.repeats ~= 0 and decision.repeats or nil
  if repeats then result_text = ('%s (%d times, until %s)'):format(result_text, repeats + 1, clock(decision.last_ms)) end
  return { id = decision.id, at_ms = decision.at_ms, time = clock(decision.at_ms), by = decision.by, what = what, reason = reason,
    result = result_text, repeats = repeats, is_repeat = decision.is_repeat or nil }
end

-- Adds a row for each proposal, with texts for people, and with the fields of the proposal for scripts.
local function add_proposals(rows, decision)
  for _, p in ipairs(decision.proposals) do
    local one = row(decision, describe(p), p.reason, result(p))
    for _, name in ipairs { 'kind', 'region', 'from', 'to', 'code', 'verdict', 'outcome' } do one[name] = p[name] end
    one.key = p.key and readable_key(p.key)
    rows[#rows + 1] = one
  end
  -- the record of a decision has only its first proposals; `left_out` is the number of the others
  if decision.left_out then rows[#rows + 1] = row(decision, ('%d more'):format(decision.left_out), '', 'not kept') end
end

---@param list table[]  the decisions that host.call('policy.decisions') returns
---@return table[] rows
return function(list)
  local rows = {}
  for _, decision in ipairs(list) do
    if not decision.ok then
      local why = decision.error:match '[^\n]*' -- the verb plan.last has the traceback
      local failed = row(decision, 'plan', 'the policies failed', ('%s: %s'):format(decision.code, why))
      failed.code = decision.code
      rows[#rows + 1] = failed
    elseif #decision.proposals == 0 then
      rows[#rows + 1] = row(decision, 'nothing', decision.notes, 'OK')
    end
    add_proposals(rows, decision)
  end
  return rows
end
