-- Checks what the files in rules/ return. An error names file, line and cause, and the node refuses the scripts.
local scopes = require 'lib.rules.scopes'

local files = {}

local RULES_MAX, KEY_BYTES_MAX, PEERS_MAX = 2000, 1024, 9

---@class kv.Scope a checked scope
---@field namespace? string  nil: the whole cluster
---@field from string        the first key, as clients write it
---@field to? string         nil: up to the end of the namespace
---@field text string        for people

---@class kv.CheckedRule
---@field name string
---@field file string
---@field scope kv.Scope
---@field given kv.Rule  as the file has returned it
---@field where fun(field: string): string  "rules/eu.lua:3": the line that sets the field

---@param value any
---@return string
local function show(value)
  if type(value) == 'string' then return ('"%s"'):format((value:gsub('[%c\128-\255]', function(c) return '\\' .. c:byte() end))) end
  return (type(value) == 'table' or type(value) == 'function') and 'a ' .. type(value) or tostring(value)
end

---@alias kv.Field { what: string, fits: fun(value: any): boolean }

---@param name type
---@param what string
---@return kv.Field
local function of_type(name, what) return { what = what, fits = function(value) return type(value) == name end } end

---@param min number
---@param max? integer  nil: any number from `min` on
---@return kv.Field
local function number(min, max)
  return {
    what = max and ('a whole number from %d to %d'):format(min, max) or ('a number of at least %d'):format(min),
    fits = function(value) return type(value) == 'number' and value >= min and (not max or value <= max and value % 1 == 0) end,
  }
end

---@param max integer
---@param what string
---@return kv.Field
local function text(max, what)
  return { what = ('%s of 1 to %d bytes'):format(what, max),
    fits = function(value) return type(value) == 'string' and #value >= 1 and #value <= max end }
end

local hook, switch, key = of_type('function', 'a function'), of_type('boolean', 'true or false'), text(KEY_BYTES_MAX, 'a key')
local FIELDS = {
  name = text(100, 'a text'), scope = of_type('table', "a table such as { prefix = 'eu/' }"), params = of_type('table', 'a schema'),
  may_hold = hook, may_lead = hook, may_learn = hook, prefer_replica = hook, prefer_leader = hook, split_at = hook, split_key = hook,
  voters = number(1, PEERS_MAX), learners = number(0, PEERS_MAX - 1), isolate = text(63, "a label's name"),
  merge = switch, balance = switch, scatter = switch,
  split = { what = 'false, or a table such as { max_bytes = 1e8 }',
    fits = function(value) return value == false or type(value) == 'table' end },
}
local SCOPE_FIELDS = { namespace = text(64, "a namespace's name"), prefix = key, from = key, to = key }
local SPLIT_FIELDS = { max_bytes = number(1024), max_ops = number(1) }

-- Returns how many characters must be added, removed or replaced to turn `a` into `b`.
---@param a string
---@param b string
---@return integer
function files.distance(a, b)
  local row = {}
  for k = 0, #b do row[k] = k end
  for i = 1, #a do
    local diagonal = row[0]
    row[0] = i
    for k = 1, #b do
      diagonal, row[k] = row[k], math.min(row[k] + 1, row[k - 1] + 1, diagonal + (a:byte(i) == b:byte(k) and 0 or 1))
    end
  end
  return row[#b]
end

---@param name string
---@param fields table<string, kv.Field>
---@return string
local function suggest(name, fields)
  local names = {}
  for known in pairs(fields) do
    if files.distance(name:sub(1, 40):lower(), known) <= 2 then return ('did you mean "%s"?'):format(known) end
    names[#names + 1] = known
  end
  table.sort(names)
  return 'there are ' .. table.concat(names, ', ')
end

---@param rule kv.CheckedRule
---@param field string
---@param message string
function files.fail(rule, field, message) error(('%s: %s'):format(rule.where(field), message), 0) end

---@param rule kv.CheckedRule
---@param owner string  what has the fields, for messages
---@param given table
---@param fields table<string, kv.Field>
local function check_fields(rule, owner, given, fields)
  for name, value in pairs(given) do
    local field = fields[name]
    name = tostring(name)
    if not field then files.fail(rule, name, ('%s has no field "%s": %s'):format(owner, name, suggest(name, fields))) end
    if not field.fits(value) then files.fail(rule, name, ('%s must be %s, not %s'):format(name, field.what, show(value))) end
  end
end

---@param rule kv.CheckedRule
---@return kv.Scope
local function check_scope(rule)
  local given = rule.given.scope
  if not given then return { from = '', text = 'the whole cluster' } end
  check_fields(rule, 'a scope', given, SCOPE_FIELDS)
  if next(given) == nil then files.fail(rule, 'scope', 'the scope is empty: name a namespace or keys, or leave it out for all keys') end
  if given.prefix and (given.from or given.to) then files.fail(rule, 'scope', 'a scope has either prefix, or from and to') end
  local scope = { namespace = given.namespace or 'default', from = given.prefix or given.from or '', to = given.to }
  if scope.to and scope.to <= scope.from then
    files.fail(rule, 'scope', ('the scope is empty: from %s is not before to %s'):format(show(scope.from), show(scope.to)))
  end
  scope.to = given.prefix and scopes.after(given.prefix) or scope.to
  scope.text = scope.namespace .. (given.prefix and ', prefix ' .. show(given.prefix) or '')
    .. (given.from and ', from ' .. show(given.from) or '') .. (given.to and ', to ' .. show(given.to) or '')
  return scope
end

---@param given any
---@param name string  unless the rule has its own
---@param file string
---@param line_of fun(file: string, field: string): integer
---@return kv.CheckedRule
local function check_rule(given, name, file, line_of)
  local function where(field) return ('%s:%d'):format(file, line_of(file, field)) end
  local rule = { name = name, file = file, given = given, where = where, scope = { from = '', text = '' } }
  if type(given) ~= 'table' then files.fail(rule, '', ('a rule must be a table, not %s'):format(show(given))) end
  check_fields(rule, 'a rule', given, FIELDS)
  check_fields(rule, 'split', given.split or {}, SPLIT_FIELDS)
  if (given.voters or 0) + (given.learners or 0) > PEERS_MAX then
    files.fail(rule, 'learners', ('a region has at most %d voters and learners together'):format(PEERS_MAX))
  end
  rule.name, rule.scope = given.name or name, check_scope(rule)
  return rule
end

-- Returns the counts, thresholds and switches that a rule sets. Of each, the narrowest scope decides.
---@param given kv.Rule
---@return table<string, number|boolean>
function files.settings(given)
  local limits = given.split or {}
  local settings = { voters = given.voters, learners = given.learners, merge = given.merge, balance = given.balance,
    scatter = given.scatter, max_bytes = limits.max_bytes, max_ops = limits.max_ops }
  if given.split ~= nil then settings.split = given.split ~= false end
  return settings
end

-- Orders scopes so that one comes after all that contain it.
---@param a kv.CheckedRule
---@param b kv.CheckedRule
---@return boolean
local function is_before(a, b)
  local x, y = a.scope, b.scope
  if x.namespace ~= y.namespace then return (x.namespace or '') < (y.namespace or '') end
  if x.from ~= y.from then return x.from < y.from end
  if x.to ~= y.to then return not x.to or y.to ~= nil and x.to > y.to end
  return a.name < b.name
end

-- Raises an error if two rules disagree about a setting, and neither scope is narrower than the other.
---@param rules kv.CheckedRule[]  sorted
local function check_agreement(rules)
  local open = {} -- setting -> the earlier rules with it, of which later scopes may be a part
  for _, rule in ipairs(rules) do
    local scope = rule.scope
    for name, value in pairs(files.settings(rule.given)) do
      local still_open = { { rule = rule, value = value } }
      for _, earlier in ipairs(open[name] or {}) do
        local outer = earlier.rule.scope
        if outer.namespace == scope.namespace and (not outer.to or outer.to > scope.from) then
          local is_inside = not outer.to or scope.to ~= nil and scope.to <= outer.to
          if earlier.value ~= value and (not is_inside or outer.from == scope.from and outer.to == scope.to) then
            files.fail(rule, name, ('%s = %s contradicts %s = %s in %s: the scopes overlap, and neither is narrower'):format(
              name, tostring(value), name, tostring(earlier.value), earlier.rule.where(name)))
          end
          still_open[#still_open + 1] = earlier
        end
      end
      open[name] = still_open
    end
  end
end

--- Returns the rules of all files; a rule comes after those whose scopes contain its scope.
---@param modules table<string, table>  "rules.eu" -> what the file returns: a rule, or a list of rules with names
---@param line_of fun(file: string, field: string): integer
---@return kv.CheckedRule[]
function files.check(modules, line_of)
  local rules, by_name = {}, {}
  for module, returned in pairs(modules) do
    local file, is_list = module:gsub('%.', '/') .. '.lua', returned[1] ~= nil
    for i, given in pairs(is_list and returned or { returned }) do
      local rule = check_rule(type(i) == 'number' and given or {}, module:sub(#'rules.' + 1), file, line_of)
      if type(i) ~= 'number' then files.fail(rule, tostring(i), ('a list of rules has no field "%s": put it into each rule'):format(i)) end
      if is_list and not given.name then files.fail(rule, '', ('rule %d of the list needs a name'):format(i)) end
      local twin = by_name[rule.name]
      if twin then files.fail(rule, 'name', ('there is a rule "%s" already, in %s'):format(rule.name, twin.where 'name')) end
      if #rules == RULES_MAX then files.fail(rule, '', ('there are more than %d rules'):format(RULES_MAX)) end
      rules[#rules + 1], by_name[rule.name] = rule, rule
    end
  end
  table.sort(rules, is_before)
  check_agreement(rules)
  return rules
end

return files
