-- flotilla: lib/rules/mistakes.lua
-- Finds the mistakes in hooks that raise no error: an answer that is no boolean, and a misspelt label or flag. The first is a
-- flaw (runtime/script/policy/flaws.h). The second is a warning, because such a hook may do what its author wants.
local files = require 'lib.rules.files'

local mistakes = {}

local WARNINGS_MAX = 20 -- that are spelt out, so that they hardly lengthen the table of the rules
local NAMES_MAX, NAME_BYTES_MAX = 8, 63 -- absent names that are kept for a rule; longer ones no store can have
local BUILT_IN_FLAGS = { leaders = true, weight = true, maintenance = true }
local SINGULAR = { labels = 'label', flags = 'flag' }

---@alias kv.NameKind 'labels'|'flags'
---@alias kv.AbsentName { kind: kv.NameKind, name: string, rule: kv.CheckedRule, hook: string? }

local running, running_hook ---@type kv.CheckedRule?, string?
local odd_answers = {} ---@type table<string, string>  by the name of the rule
local absent = {} ---@type table<string, kv.AbsentName[]>  likewise

--- Forgets what was found.
function mistakes.reset() running, odd_answers, absent = nil, {}, {} end

--- Returns the first three results of f(...), and blames this hook for the names that it does not find.
---@param rule kv.CheckedRule
---@param hook string
---@param f function
---@return any, any, any
function mistakes.watch(rule, hook, f, ...)
  running, running_hook = rule, hook
  local first, second, third = f(...)
  running = nil
  return first, second, third
end

--- Returns what the answer of a hard hook means. Lua takes 0 for true, but who writes `x and 1 or 0` does not.
---@param rule kv.CheckedRule
---@param hook string
---@param answer any
---@return boolean
function mistakes.to_boolean(rule, hook, answer)
  if answer == nil or type(answer) == 'boolean' then return answer == true end
  if not odd_answers[rule.name] then
    odd_answers[rule.name] = ('%s: %s returns a %s instead of true or false: 0 forbids a store, and any other value allows it, '
      .. "even the text 'false'. Return a comparison, such as store.labels.ssd == 'true' or x ~= nil")
      :format(rule.where(hook), hook, type(answer))
  end
  return answer ~= 0
end

---@param rule kv.CheckedRule
---@return string?  a warning, if one of its hard hooks has returned no boolean
function mistakes.odd_answer(rule) return odd_answers[rule.name] end

---@param stores { labels: table, flags: table }[]
---@return table<kv.NameKind, table<string, true>>
local function names_of(stores)
  local names = { labels = {}, flags = {} }
  for name in pairs(BUILT_IN_FLAGS) do names.flags[name] = true end
  for _, store in ipairs(stores) do
    for kind, known in pairs(names) do
      for name in pairs(store[kind]) do known[name] = true end
    end
  end
  return names
end

---@param kind kv.NameKind
---@param known table<string, true>
---@return metatable
local function noting_absent(kind, known)
  return { __index = function(_, name)
    if not running or known[name] or type(name) ~= 'string' then return end
    local list = absent[running.name] or {}
    for _, other in ipairs(list) do
      if other.kind == kind and other.name == name:sub(1, NAME_BYTES_MAX) then return end
    end
    list[math.min(#list + 1, NAMES_MAX)] = { kind = kind, name = name:sub(1, NAME_BYTES_MAX), rule = running, hook = running_hook }
    absent[running.name] = list
  end }
end

---@param read kv.AbsentName
---@param names table<kv.NameKind, table<string, true>>
---@return string
local function describe_absent(read, names)
  local best, least = nil, math.huge
  for _, kind in ipairs { read.kind, read.kind == 'labels' and 'flags' or 'labels' } do
    for name in pairs(names[kind]) do
      local distance = files.distance(read.name:lower(), name:lower())
      if distance < least and distance <= math.max(1, math.min(2, #name / 2)) then best, least = kind .. '.' .. name, distance end
    end
  end
  local is_hook = type(read.rule.given[read.hook]) == 'function' -- else a field such as `min_per` names the label
  local meant = best and (is_hook and 'store.' .. best or best:match '^labels%.(.*)')
  return ('%s: %s %s the %s "%s", which no store has: %s'):format(read.rule.where(read.hook), read.hook, is_hook and 'reads' or 'names',
    SINGULAR[read.kind], (read.name:gsub('[%c"]', '?')), meant and ('did you mean %s?'):format(meant) or 'see `flotilla store list`')
end

--- Makes a table of hard rules with `tabulate`, which asks hooks about these stores, and sets `warning` and `flaw` in its rows.
---@param stores kv.RuleStore[]  they get copies of their labels and flags
---@param tabulate fun(): kv.RuleTable
---@return kv.RuleTable
function mistakes.find(stores, tabulate)
  local names, count, done = names_of(stores), 0, {}
  mistakes.reset()
  for kind, known in pairs(names) do
    local noting = noting_absent(kind, known)
    for _, store in ipairs(stores) do
      local copy = {}
      for name, value in pairs(store[kind]) do copy[name] = value end
      store[kind] = setmetatable(copy, noting)
    end
  end
  local saved = tabulate()
  local flaws = 0
  for _, row in ipairs(saved.rules) do
    if not done[row.name] and flaws < WARNINGS_MAX and odd_answers[row.name] then row.flaw, flaws = odd_answers[row.name], flaws + 1 end
    if not done[row.name] and count < WARNINGS_MAX and (odd_answers[row.name] or absent[row.name]) then
      local texts = { odd_answers[row.name] }
      for _, read in ipairs(absent[row.name] or {}) do texts[#texts + 1] = describe_absent(read, names) end
      row.warning, done[row.name], count = table.concat(texts, '; '), true, count + 1
    end
  end
  return saved
end

return mistakes
