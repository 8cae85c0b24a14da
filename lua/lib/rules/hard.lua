-- Hard rules as data. Their hooks see no region, load or time, so their answers are a table of rules by stores. The PD
-- leader saves it, and checks every proposal against it, also while scripts fail (runtime/pd/plan/rules.h has the format).
--
--   rules/*.lua --hard.tabulate()--> table --> region 1 --> view.rules --hard.read()--> what the passes obey
local hooks = require 'lib.rules.hooks'
local scopes = require 'lib.rules.scopes'
local soft = require 'lib.rules.soft'
local values_of = require 'lib.values'

local hard = {}

local REASONS_MAX, REASON_BYTES_MAX = 255, 120 -- for one rule: an answer is one byte
local PROBLEMS_MAX = 20 -- that are spelt out, so that the loss of a store hardly lengthens the table
local ENOUGH = 255      -- in `places`

---@alias kv.Role 'voter'|'learner'|'leader'

---@class kv.TableRule
---@field name string
---@field scope string       for people
---@field from? string       nil: the scope does not exist in this cluster
---@field to? string
---@field voters? integer
---@field learners? integer
---@field isolate? string
---@field voter? string      a byte for each store. 0: it may have this role; n: it may not, for reasons[n]
---@field learner? string
---@field leader? string
---@field reasons string[]
---@field problem? string    why the rule cannot hold
---@field prefers_none? string  file, line and name of a preference that gives no allowed store a score above 0
---@field warning? string    a likely mistake in one of its hooks
---@field keeps_answers? true  a hook fails, so some answers are those of the table before
---@field params? table
---@field divides? true      its split_key says where the buckets of its namespace may be divided

---@class kv.RuleTable
---@field digest kv.U64
---@field stores kv.U64[]
---@field values table<string, string[]>  for each label that a rule isolates: its value on each store
---@field rules kv.TableRule[]
---@field places? string  for each segment a byte: the most voters that usable stores can hold for it, if that is too few
---@field namespaces integer  the greatest id of the namespaces that it was made for

---@class kv.TableStore what the table depends on
---@field id kv.U64
---@field shown kv.RuleStore  the argument of hooks
---@field usable boolean      it neither drains nor is lost

-- ---- Reading ------------------------------------------------------------------------------------------------------

---@class kv.HardRules
---@field saved kv.RuleTable
---@field segments kv.Segment[]
---@field columns table<kv.U64, integer>
---@field terms table<kv.Segment, kv.Terms>
local reader = {}
reader.__index = reader

---@class kv.Terms all hard rules of a segment together
---@field voter table<kv.U64, string|false>  why a store may not have this role; false: it may
---@field learner table<kv.U64, string|false>
---@field leader table<kv.U64, string|false>
---@field isolating kv.TableRule[]

---@param saved kv.RuleTable
---@return kv.HardRules
function hard.read(saved)
  local columns = {}
  for i, id in ipairs(saved.stores) do columns[id] = i end
  return setmetatable({ saved = saved, segments = scopes.index(saved.rules), columns = columns, terms = {} }, reader)
end

-- Returns a table that says for each store why it may not have the role. It computes each answer when it is needed.
---@param rules kv.TableRule[]
---@param role kv.Role
---@param columns table<kv.U64, integer>
---@return table<kv.U64, string|false>
local function answers(rules, role, columns)
  local asked = {}
  for _, rule in ipairs(rules) do asked[#asked + 1] = rule[role] and rule or nil end
  return setmetatable({}, { __index = function(known, id)
    local why = false ---@type string|false
    for _, rule in ipairs(asked) do
      local answer = columns[id] and rule[role]:byte(columns[id])
      if answer ~= 0 then
        why = ('forbidden by rule %s%s'):format(rule.name, not answer and ' (it is not rated yet)' or rule.reasons[answer])
        break
      end
    end
    known[id] = why
    return why
  end })
end

---@param segment kv.Segment
---@return kv.Terms
function reader:terms_of(segment)
  local terms = self.terms[segment]
  if terms then return terms end
  local rules, columns = segment.rules, self.columns
  terms = { voter = answers(rules, 'voter', columns), learner = answers(rules, 'learner', columns),
    leader = answers(rules, 'leader', columns), isolating = {} }
  for _, rule in ipairs(rules) do terms.isolating[#terms.isolating + 1] = rule.isolate and rule or nil end
  if self.segments[scopes.find(self.segments, segment.from)] == segment then self.terms[segment] = terms end
  return terms
end

-- Returns the value of a label that a rule isolates, as the table has it; nil if the store has none.
---@param label string
---@param id kv.U64
---@return string?
function reader:label(label, id)
  local value = self.saved.values[label][self.columns[id] or 0]
  return value ~= '' and value or nil
end

-- ---- Making the table ---------------------------------------------------------------------------------------------

-- Asks `allows` about each store, and returns the answers. Adds the reasons of refusals to the row.
---@param row kv.TableRule
---@param stores kv.TableStore[]
---@param allows fun(store: kv.RuleStore): any, any
---@return string
local function ask(row, stores, allows)
  local bytes, numbers = {}, {}
  for i, store in ipairs(stores) do
    local allowed, why = allows(store.shown)
    local reason = type(why) == 'string' and (' (%s)'):format(why:sub(1, REASON_BYTES_MAX)) or ''
    if not allowed and not numbers[reason] then
      row.reasons[math.min(#row.reasons + 1, REASONS_MAX)] = #row.reasons + 1 < REASONS_MAX and reason or ''
      numbers[reason] = #row.reasons
    end
    bytes[i] = string.char(allowed and 0 or numbers[reason])
  end
  return table.concat(bytes)
end

---@param rule kv.CheckedRule
---@param stores kv.TableStore[]
---@param range? kv.Range
---@return kv.TableRule
local function make_row(rule, stores, range)
  local given, params = rule.given, values_of(rule.given.params)
  local row = { name = rule.name, scope = rule.scope.text, from = range and range.from, to = range and range.to, reasons = {},
    voters = given.voters, learners = given.learners, isolate = given.isolate, params = given.params and params }
  row.divides = range and given.split_key and soft.has_plain_buckets(range.namespace) or nil
  row.voter = (given.may_hold or given.isolate) and ask(row, stores, function(store)
    if given.isolate and not store.labels[given.isolate] then return false, 'it has no label ' .. given.isolate end
    if not given.may_hold then return true end
    return hooks.allows(rule, 'may_hold', store, params)
  end) or nil
  for role, hook in pairs { learner = given.may_learn and 'may_learn' or 'may_hold', leader = 'may_lead' } do
    row[role] = given[hook] and ask(row, stores, function(store) return hooks.allows(rule, hook, store, params) end)
  end
  return row
end

---@param rules kv.TableRule[]
---@param ... string  fields
---@return kv.TableRule[]  the rules that have one of the fields
local function having(rules, ...)
  local some = {}
  for _, rule in ipairs(rules) do
    for _, field in ipairs { ... } do
      if rule[field] and some[#some] ~= rule then some[#some + 1] = rule end
    end
  end
  return some
end

-- Returns the columns of the stores to which one of the rules forbids the role.
---@param rules kv.TableRule[]
---@param role kv.Role
---@return table<integer, true>
local function forbidden(rules, role)
  local columns = {}
  for _, rule in ipairs(having(rules, role)) do
    for column in rule[role]:gmatch '()%Z' do columns[column] = true end
  end
  return columns
end

-- Counts the usable stores that may have each role in a segment. `places`: how many voters they can hold, if no two
-- may share the value of an isolated label. `replicas`: the stores that may be a voter or a learner.
---@param saved kv.RuleTable
---@param rules kv.TableRule[]  those of the segment
---@param stores kv.TableStore[]
---@return { usable: integer, places: integer, leaders: integer, learners: integer, replicas: integer }
local function count_stores(saved, rules, stores)
  local count, voters = { usable = 0, leaders = 0, learners = 0, replicas = 0 }, {}
  local no_voter, no_learner, no_leader = forbidden(rules, 'voter'), forbidden(rules, 'learner'), forbidden(rules, 'leader')
  for column, store in ipairs(stores) do
    if store.usable then
      local votes, learns = not no_voter[column], not no_learner[column]
      voters[#voters + 1] = votes and column or nil
      count.usable, count.leaders = count.usable + 1, count.leaders + (votes and not no_leader[column] and 1 or 0)
      count.learners, count.replicas = count.learners + (learns and 1 or 0), count.replicas + ((votes or learns) and 1 or 0)
    end
  end
  count.places = #voters
  for _, rule in ipairs(having(rules, 'isolate')) do
    local seen, values = {}, 0
    for _, column in ipairs(voters) do
      local value = saved.values[rule.isolate][column]
      values, seen[value] = values + (seen[value] and 0 or 1), true
    end
    count.places = math.min(count.places, values)
  end
  return count
end

-- Returns why the rules of a segment cannot hold with these stores, the field at fault, and the rules that have a part
-- in it; nil if they can hold.
---@param saved kv.RuleTable
---@param segment kv.Segment
---@param stores kv.TableStore[]
---@param replicas integer  voters, unless a rule sets their number
---@return string? why
---@return string? field
---@return kv.TableRule[]? culprits
---@return integer? places  if there are too few for the voters
local function find_shortage(saved, segment, stores, replicas)
  local count, isolating = count_stores(saved, segment.rules, stores), having(segment.rules, 'isolate')
  local counting, learning = having(segment.rules, 'voters'), having(segment.rules, 'learners')
  local voters = counting[1] and counting[#counting].voters or math.min(replicas, count.usable)
  local learners = learning[1] and learning[#learning].learners or 0
  if count.places < voters then
    local what = isolating[1] and ('stores with different values of "%s"'):format(isolating[1].isolate) or 'stores'
    return ('%d voters are needed, but only %d usable %s are allowed'):format(voters, count.places, what), 'may_hold',
      having(segment.rules, 'voter', 'voters'), count.places
  elseif count.leaders == 0 then
    return 'no usable store may both hold and lead the keys', 'may_lead', having(segment.rules, 'leader')
  elseif math.min(count.learners, count.replicas - voters) < learners then
    return ('%d learners are needed, but only %d further usable stores are allowed'):format(learners,
      math.min(count.learners, count.replicas - voters)), 'learners', learning
  end
end

-- Returns the greatest number of replicas of the namespaces that have keys in a range; that of `default` if none has.
---@param namespaces table<string, kv.Namespace>
---@param by_id table<integer, kv.Namespace>
---@param from string
---@param to? string
---@return integer
local function replicas_in(namespaces, by_id, from, to)
  local first, most = scopes.decode(from), nil
  if to and to <= scopes.encode(first + 1) then return (by_id[first] or namespaces.default).replicas end
  for id, namespace in pairs(by_id) do
    if id >= first and (not to or scopes.encode(id) < to) then most = math.max(most or 0, namespace.replicas) end
  end
  return most or namespaces.default.replicas
end

-- Sets `places` of the table, and reports the rules that cannot hold.
---@param saved kv.RuleTable
---@param segments kv.Segment[]
---@param stores kv.TableStore[]
---@param namespaces table<string, kv.Namespace>
---@param report fun(rule: kv.TableRule, field: string, why: string)
local function find_shortages(saved, segments, stores, namespaces, report)
  local by_id, bytes = {}, {}
  for _, namespace in pairs(namespaces) do by_id[namespace.id] = namespace end
  for i, segment in ipairs(segments) do
    local why, field, culprits, places
    if having(segment.rules, 'voter', 'leader', 'voters', 'learners')[1] then
      local to = segments[i + 1] and segments[i + 1].from
      why, field, culprits, places = find_shortage(saved, segment, stores, replicas_in(namespaces, by_id, segment.from, to))
    end
    local names = {}
    for k, rule in ipairs(culprits or {}) do names[k] = k <= 5 and rule.name or nil end
    local counting = table.remove(places and having(segment.rules, 'voters') or {})
    local together = names[2] and (' by the rules %s together%s'):format(table.concat(names, ', '),
      counting and (' (voters = %d is in rule %s)'):format(counting.voters, counting.name) or '')
    for _, rule in ipairs(culprits or {}) do
      report(rule, assert(field), ('%s%s: add such a store, or relax %s'):format(why, together or '',
        together and 'one of them' or 'the rule'))
    end
    bytes[i] = string.char(places or ENOUGH)
  end
  saved.places = table.concat(bytes)
end

-- Sets `prefers_none` of a row if one of its preferences cannot have an effect. Leaves out the stores that a hard rule
-- forbids in all of the row's range.
---@param row kv.TableRule
---@param rule kv.CheckedRule
---@param segments kv.Segment[]
---@param stores kv.TableStore[]
local function check_preferences(row, rule, segments, stores)
  for name, hook in pairs { prefer_leader = rule.given.prefer_leader, prefer_replica = rule.given.prefer_replica } do
    local covering, allowed = {}, {}
    for _, other in ipairs(row.from and segments[scopes.find(segments, row.from)].rules or {}) do
      covering[#covering + 1] = (not other.to or row.to and row.to <= other.to) and other or nil
    end
    local no_voter, no_learner, no_leader = forbidden(covering, 'voter'), forbidden(covering, 'learner'), forbidden(covering, 'leader')
    for i, store in ipairs(stores) do
      local may_lead, may_hold = not no_voter[i] and not no_leader[i], not no_voter[i] or not no_learner[i]
      if may_lead or name == 'prefer_replica' and may_hold then allowed[#allowed + 1] = store end
    end
    if soft.prefers_none(hook, values_of(rule.given.params), allowed, hooks.prober(rule, name)) then
      row.prefers_none = ('%s: %s'):format(rule.where(name), name)
    end
  end
end

--- Runs the hard hooks of all rules on all stores.
---@param rules kv.CheckedRule[]
---@param digest kv.U64
---@param stores kv.TableStore[]  by ascending id
---@param namespaces table<string, kv.Namespace>
---@return kv.RuleTable
function hard.tabulate(rules, digest, stores, namespaces)
  local saved = { digest = digest, stores = {}, values = {}, rules = {}, namespaces = 0 }
  local checked, problems, ranges_of = {}, 0, scopes.resolver(namespaces)
  local function report(row, field, why)
    if row.problem then return end
    local rule = checked[row]
    local line = rule.given[field] ~= nil and field or rule.given.isolate and 'isolate' or 'voters'
    problems = problems + 1
    row.problem = problems <= PROBLEMS_MAX and ('%s: %s'):format(rule.where(line), why) or 'see above'
  end
  for _, namespace in pairs(namespaces) do saved.namespaces = math.max(saved.namespaces, namespace.id) end
  for i, store in ipairs(stores) do saved.stores[i] = store.id end
  for _, rule in ipairs(rules) do
    local label, ranges, why = rule.given.isolate, ranges_of(rule.scope)
    for i = 1, math.max(#ranges, 1) do -- the hooks of a rule without a range run too, so that their errors show at once
      local row = make_row(rule, stores, ranges[i])
      saved.rules[#saved.rules + 1], checked[row] = row, rule
      if why then report(row, 'scope', why) end
    end
    if label and not saved.values[label] then
      saved.values[label] = {}
      for k, store in ipairs(stores) do saved.values[label][k] = store.shown.labels[label] or '' end
    end
  end
  local segments = scopes.index(saved.rules)
  find_shortages(saved, segments, stores, namespaces, report)
  for _, row in ipairs(saved.rules) do check_preferences(row, checked[row], segments, stores) end
  return saved
end

return hard
