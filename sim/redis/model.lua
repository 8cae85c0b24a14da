-- What the commands of Redis mean, on plain tables. It shares no code with lua/redis, so it finds the mistakes of that too.
--
--   a state, an operation with its reply --> model.outcomes() --> the states that may follow; none: the reply is wrong
--
-- States and their entries never change. An operation may have several outcomes, because its time is known only within
-- bounds, because a command chooses at random, or because its reply is lost. It runs once for each way to answer
-- run:choose().
local model = {}

---@class sim.Entry
---@field type string
---@field value any
---@field expires? number[] its earliest and its latest time
---@field deadlines? table<string, number[]> of fields: like `expires`, and a number that is equal if the times surely are
---@field changed? number only after the faults: when its last change was acknowledged
---@field id? integer equal for equal entries; model.id() sets it

---@class sim.Session
---@field watched? table<string, { was_absent: boolean, is_changed: boolean?, may_be_changed: boolean? }>
---@field last? number what `$` means in its XREAD

---@class sim.State
---@field entries table<string, sim.Entry>
---@field sessions table<integer, sim.Session> by connection
---@field ids table<any, integer> of all values and tables so far; shared by the states of a history

---@alias sim.Form 'plain'|'multi'|'script'|'strict script' the last ends at its first error

---@class sim.Operation one command, or several that are atomic together
---@field commands string[][]
---@field form sim.Form
---@field connection integer
---@field reply any nil: not known. An error is { err = text }, and null is false
---@field sent number true time, ms
---@field answered number the same; math.huge: never, so it may or may not be done
---@field earliest number no node's clock showed less while it ran
---@field latest number or more
---@field began? number only after the faults: when it had its turn. Once it can end, it must not wait for long
---@field may_be_cut? boolean during the faults, a mark may end any page of rows early
---@field may_forget? boolean tombstones may have been removed since its WATCH
---@field may_doubt? boolean its WATCH is so old that an absent key may count as changed
---@field may_give_up? boolean its lost reply may be a refusal, after which the connection goes on
---@field has_strays? boolean there may be keys that the state lacks
---@field only_reads? boolean in any state
---@field follows? sim.Operation of another connection, which must come before it

---@class sim.Command
---@field name string
---@field type string only mixes that use this type or subject draw it
---@field forms string[] patterns of its arguments (draw.lua)
---@field run fun(run: sim.Run, args: string[], options: table<string, string>): any

---@type sim.Command[]
model.commands = {}
---@type table<string, sim.Command>
model.by_name = {}
model.UNKNOWN = {} -- raised if the model cannot tell what follows
model.LATE = 'an earlier reply' -- what a command should have got that has waited for too long
local LATE_MS = 1500 -- see `began`; a waiter runs again after three seconds anyway

--- Returns the function that declares the commands of a type. A command returns its reply, or a function that judges one.
--- Its `options` map each argument to the next one.
---@param type string
---@return fun(name: string, forms: string|string[], run: fun(run: sim.Run, args: string[], options: table<string, string>): any)
function model.group(type)
  return function(name, forms, run)
    local command = { name = name, type = type, forms = forms[1] and forms or { forms }, run = run }
    model.commands[#model.commands + 1], model.by_name[name] = command, command
  end
end

-- ---- Tables and replies ----

---@generic T: table
---@param t T
---@return T
local function shallow(t)
  local result = {}
  for key, value in pairs(t) do result[key] = value end
  return result
end

---@param x any
---@return any
function model.copy(x)
  if type(x) ~= 'table' then return x end
  local result = {}
  for key, value in pairs(x) do result[key] = model.copy(value) end
  return result
end

---@param t table
---@return any[]
function model.sorted_keys(t)
  local keys = {}
  for key in pairs(t) do keys[#keys + 1] = key end
  table.sort(keys)
  return keys
end

--- Returns the results of `f` for the items of a list from `first` on. They must not be nil.
---@param list any[]
---@param first integer
---@param f fun(item: any, place: integer): any
---@return any[]
function model.map(list, first, f)
  local results = {}
  for i = first, #list do results[#results + 1] = f(list[i], i) end
  return results
end

--- Returns the items between two indexes as Redis counts them: from 0, or from -1 at the end.
---@param list any[]
---@param first any
---@param last any
---@return any[]
function model.slice(list, first, last)
  first, last = first + 0, last + 0
  return { unpack(list, math.max(first < 0 and #list + first or first, 0) + 1, math.min(last < 0 and #list + last + 1 or last + 1, #list)) }
end

---@param list any[]
---@return any[]
function model.reversed(list) return model.map(list, 1, function(_, i) return list[#list + 1 - i] end) end

--- Applies the option LIMIT of a command.
---@param list any[]
---@param args string[]
---@return any[]
function model.limit(list, args)
  for i = 3, #args do
    if args[i] == 'LIMIT' and args[i + 2] == '-1' then return { unpack(list, args[i + 1] + 1) } end
    if args[i] == 'LIMIT' then return { unpack(list, args[i + 1] + 1, math.min(args[i + 1] + args[i + 2], #list)) } end
  end
  return list
end

--- Returns the number in a text. Fails the command unless the text is one that INCR, or INCRBYFLOAT, takes.
---@param text string
---@param is_float boolean
---@return number
function model.number(text, is_float)
  local number = tonumber(text)
  if number and #text < 14 and (is_float and text:find '^%-?%d+%.?%d*$' or text == '0' or text:find '^%-?[1-9]%d*$') then return number end
  error(number and (is_float or #text >= 14) and model.UNKNOWN or { err = 'ERR' }) -- changed bits may spell it in any way
end

---@param code? string
---@return any
function model.fail(code) return error { err = code or 'ERR' } end

---@param expected any
---@param reply any a script returns an error as its text
---@return boolean
local function fits(expected, reply)
  if type(expected) == 'function' then return expected(reply) end
  if type(expected) ~= 'table' then return expected == reply end
  if expected.err then return tostring(type(reply) == 'table' and reply.err or reply):match '^%u+' == expected.err end
  if type(reply) ~= 'table' or reply.err or #reply ~= #expected then return false end
  for i = 1, #expected do
    if not fits(expected[i], reply[i]) then return false end
  end
  return true
end
model.fits = fits

---@return boolean
function model.anything() return true end

---@param low number
---@param high number
---@return fun(reply: any): boolean
function model.between(low, high)
  return function(reply) return (tonumber(reply) or -math.huge) >= low and (tonumber(reply) or math.huge) <= high end
end

--- Judges a list of `count` keys of a table, in any order.
---@param set table<string, any>
---@param count integer negative: so many, and they may repeat
---@return fun(reply: any): boolean
function model.some_of(set, count)
  local size = #model.sorted_keys(set)
  return function(reply)
    if type(reply) ~= 'table' or reply.err or #reply ~= (count < 0 and size > 0 and -count or math.min(math.abs(count), size)) then
      return false
    end
    local seen = {}
    for _, item in ipairs(reply) do
      if not set[item] or seen[item] then return false end
      seen[item] = count > 0
    end
    return true
  end
end

--- Returns a number that is the same for equal values.
---@param ids table<any, integer>
---@param x any
---@return integer
local function id_of(ids, x)
  if type(x) == 'table' then
    local parts = {}
    for key, value in pairs(x) do parts[#parts + 1] = id_of(ids, key) * 2 ^ 22 + id_of(ids, value) end
    table.sort(parts)
    x = '{' .. table.concat(parts, ' ')
  end
  if not ids[x] then
    ids[ids] = (ids[ids] or 0) + 1
    ids[x] = ids[ids]
  end
  return ids[x]
end

-- ---- One run of an operation ----

---@class sim.Run: sim.State
---@field operation sim.Operation
---@field times fun(): number[] to try for the id of an XADD whose reply is not known
---@field now number[] the earliest and the latest time
---@field reply any of the running command; nil: not known
---@field choices { taken: integer, count: integer }[]
---@field chosen integer how many of them it has used
---@field is_alive table<string, boolean> keys whose expiry it has looked at
---@field is_passed table<string, boolean> deadlines of fields that it has looked at
---@field written table<string, sim.Entry|false> by the running command: what the keys had before
---@field is_replaced table<string, boolean>
---@field newest number the greatest `changed` that it has seen
---@field id_ms? number the one of `times` that it has chosen
---@field has_waited? boolean
local run = {}
run.__index = run

---@param count integer
---@return integer from 1 to count
function run:choose(count)
  self.chosen = self.chosen + 1
  self.choices[self.chosen] = self.choices[self.chosen] or { taken = 1, count = count }
  return self.choices[self.chosen].taken
end

---@return integer that no other operation has
function run:number()
  local ids = self.ids
  if not ids[self.operation] then
    ids[ids] = (ids[ids] or 0) + 1
    ids[self.operation] = ids[ids]
  end
  return ids[self.operation]
end

---@param must boolean?
---@param may boolean?
---@return boolean
function run:decide(must, may) return must or may and self:choose(2) == 2 or false end

---@return sim.Session which the caller may change
function run:session()
  self.sessions = model.copy(self.sessions)
  self.sessions[self.operation.connection] = self.sessions[self.operation.connection] or {}
  return self.sessions[self.operation.connection]
end

---@param key string
---@param mark 'is_changed'|'may_be_changed'
function run:tell_watchers(key, mark)
  for connection, session in pairs(self.sessions) do
    if session.watched and session.watched[key] and not session.watched[key][mark] then
      self.sessions = model.copy(self.sessions)
      self.sessions[connection].watched[key][mark] = true
    end
  end
end

--- Another call, whose time is later, may have ended a key or field. So it is not only this operation's time that counts.
---@param time? number[]
---@return boolean
function run:has_passed(time)
  return time ~= nil and self:decide(time[2] <= self.now[1], time[1] <= math.max(self.operation.latest, self.now[2]))
end

---@param entry sim.Entry
---@return number[]? time at which the last field of a hash expires
local function last_deadline(entry)
  if not entry.deadlines then return nil end
  local last = { 0, 0 }
  for field in pairs(entry.value) do
    local time = entry.deadlines[field]
    if not time then return nil end
    last = { math.max(last[1], time[1]), math.max(last[2], time[2]) }
  end
  return last
end

---@param key string
---@param type? string
---@return sim.Entry?
function run:find(key, type)
  local entry = self.entries[key]
  if entry and (entry.expires or entry.deadlines) and not self.is_alive[key] then
    self.is_alive[key] = true
    if self:has_passed(entry.expires) or self:has_passed(last_deadline(entry)) then
      self.entries[key] = nil
      self:tell_watchers(key, 'is_changed')
      return nil
    end
  end
  if entry and type and entry.type ~= type then model.fail 'WRONGTYPE' end
  self.newest = math.max(self.newest, entry and entry.changed or 0)
  return entry
end

--- Lets the fields of a hash expire, for a command that looks at them. Call it before the command changes the key.
---@param key string
function run:expire_fields(key)
  local entry = self:find(key)
  if not (entry and entry.deadlines) then return end
  local left ---@type sim.Entry?
  for _, field in ipairs(model.sorted_keys(entry.deadlines)) do
    local time = table.concat(entry.deadlines[field], ' ')
    if self.is_passed[time] == nil then self.is_passed[time] = self:has_passed(entry.deadlines[field]) end
    if self.is_passed[time] then
      left = left or model.copy(entry)
      left.value[field], left.deadlines[field], left.id = nil, nil, nil
    end
  end
  if not left then return end
  self.entries[key] = next(left.value) and left or nil
  self:tell_watchers(key, 'is_changed')
end

--- Returns the value of a collection, which is empty if the key is absent.
---@param key string
---@param type string
---@return table
function run:read(key, type) return (self:find(key, type) or { value = {} }).value end

--- Gives a key a new entry, or none.
---@param key string
---@param entry? sim.Entry
function run:put(key, entry)
  if self.written[key] == nil then self.written[key] = self:find(key) or false end
  self.is_alive[key], self.is_replaced[key] = true, true
  self.entries[key] = entry and { type = entry.type, value = model.copy(entry.value), expires = entry.expires,
    deadlines = model.copy(entry.deadlines) }
end

--- Returns an entry that the command may change. An absent key gets the value `empty`.
---@param key string
---@param type? string
---@param empty? any by default a table
---@return sim.Entry
function run:edit(key, type, empty)
  local entry = self:find(key, type)
  if self.written[key] == nil then
    self:put(key, entry or { type = type or '', value = empty or {} })
    self.is_replaced[key] = nil
  end
  return self.entries[key]
end

---@param key string that exists
---@param expires? number[]
function run:expire(key, expires)
  self:edit(key).expires = expires
  local is_exact = expires and expires[1] == expires[2] -- else it is counted from now
  if expires and is_exact and self:decide(expires[2] <= self.now[1], expires[1] <= self.now[2]) then self:put(key, nil) end
end

--- Returns the bounds of a time that is given as in SET.
---@param unit 'EX'|'PX'|'EXAT'|'PXAT'
---@param text string
---@return number[]
function run:time(unit, text)
  local ms = tonumber(text) * (unit:sub(1, 1) == 'E' and 1000 or 1)
  return #unit == 4 and { ms, ms } or { self.now[1] + ms, self.now[2] + ms }
end

--- Returns the value of a key for which the command may wait. Once it waits, it ignores other types.
---@param key string
---@param type string
---@return table?
function run:awaited(key, type)
  local entry = self:find(key)
  if entry and entry.type ~= type and not self:waits() then model.fail 'WRONGTYPE' end
  return entry and entry.type == type and entry.value or nil
end

---@return boolean
function run:waits()
  if self.has_waited == nil then self.has_waited = self:choose(2) == 2 end
  return self.has_waited or false
end

--- Runs the body of a command that blocks until that returns a reply.
---@param seconds any nil: it does not block
---@param body fun(): any
---@return any
function run:block(seconds, body)
  local operation = self.operation
  if not seconds or operation.form ~= 'plain' then return body() or false end
  self.has_waited = nil
  local reply = body()
  if not reply and operation.answered - operation.sent < 900 * seconds then return 'no reply before the timeout' end
  if reply and operation.began and operation.answered > math.max(operation.began, self.newest) + LATE_MS then
    return model.LATE
  end
  return reply or false
end

--- Ends collections that are empty, and tells watchers. The groups of a stream do not count for them.
function run:settle()
  for key, old in pairs(self.written) do
    local new = self.entries[key] ---@type sim.Entry?
    if new and new.type ~= 'string' and next(new.value) == nil then self.entries[key], new = nil, nil end
    local is_changed = new ~= (old or nil)
    local is_watched = false
    for _, session in pairs(self.sessions) do is_watched = is_watched or session.watched ~= nil and session.watched[key] ~= nil end
    if new then new.changed = self.operation.began and self.operation.answered or nil end
    if new and old and not self.is_replaced[key] and is_watched then
      local field = new.type == 'stream' and 'items'
      is_changed = id_of(self.ids, { old.expires, field and old.value[field] or old.value, old.deadlines })
        ~= id_of(self.ids, { new.expires, field and new.value[field] or new.value, new.deadlines })
    end
    self:tell_watchers(key, is_changed and 'is_changed' or 'may_be_changed')
  end
end

--- Returns what a command must reply.
---@param args string[]
---@param reply any
---@return any
function run:execute(args, reply)
  local options = {}
  for i = 2, #args do options[args[i]] = args[i + 1] or '' end
  self.written, self.is_replaced, self.reply, self.has_waited = {}, {}, reply, false
  local ok, expected = pcall(model.by_name[args[1]].run, self, args, options)
  if not ok and (type(expected) ~= 'table' or expected == model.UNKNOWN) then error(expected, 0) end
  self:settle()
  return expected
end

--- Ends the watches of the connection. A consumer that waits may write its stream, and a timer a hash with deadlines.
---@return boolean has_changed
function run:unwatch()
  local session, must, may = self.sessions[self.operation.connection], false, false
  if not (session and session.watched) then return false end
  for _, key in ipairs(model.sorted_keys(session.watched)) do
    self:expire_fields(key)
    local entry = self:find(key)
    local watch = self.sessions[self.operation.connection].watched[key]
    must = must or watch.is_changed and not (watch.was_absent and not entry and self.operation.may_forget) or false
    may = may or watch.is_changed or watch.may_be_changed or entry and (entry.type == 'stream' or entry.deadlines ~= nil) or false
    may = may or not entry and self.operation.may_doubt or false
  end
  self:session().watched = nil
  return self:decide(must, may)
end

--- Returns nothing if the operation may have got its reply. Else the command that has not, and what it should have got.
---@return string[]? args
---@return any expected
---@return any reply
function run:perform()
  local operation = self.operation
  if self:decide(false, operation.may_give_up) then return end
  local form, replies = operation.form, operation.reply
  if form == 'plain' then replies = { replies } end
  local is_list = type(replies) == 'table' and not replies.err
  local time = is_list and operation.commands[1][1] == 'TIME' and replies[1]
  if time then
    local ms = time[1] * 1000 + math.floor(time[2] / 1000)
    self.now = { ms, ms }
  end
  if form == 'multi' and self:unwatch() then return replies and { 'EXEC' } or nil, false, replies end
  for i, args in ipairs(operation.commands) do
    local reply = nil
    if is_list then reply = replies[i] end
    local expected = self:execute(args, reply)
    if form == 'strict script' and type(expected) == 'table' and expected.err then
      return replies ~= nil and not fits(expected, replies) and args or nil, expected, replies
    end
    if is_list and operation.reply ~= nil and not fits(expected, reply) then return args, expected, reply end
  end
  if replies ~= nil and not is_list then return { 'EXEC' }, 'a list of replies', replies end
end

-- ---- What the commands of several types share ----

--- Removes the members from args[3] on, and returns how many there were.
---@param self sim.Run
---@param args string[]
---@param type string
---@return integer
function model.remove(self, args, type)
  local members, count = self:edit(args[2], type).value, 0
  for i = 3, #args do count, members[args[i]] = count + (members[args[i]] and 1 or 0), nil end
  return count
end

--- Judges the reply of HSCAN, SSCAN or ZSCAN from cursor 0. Only large values, or a mark, may end its page early.
---@param members table<string, any>
---@param expected? fun(value: any): any for what follows a member
---@param may_be_cut? boolean
---@return fun(reply: any): boolean
function model.scan(members, expected, may_be_cut)
  return function(reply)
    local page, found, bytes = type(reply) == 'table' and reply[2], {}, 0
    if not page then return false end
    for i = 1, #page, expected and 2 or 1 do
      if expected and not fits(expected(members[page[i]]), page[i + 1]) then return false end
      found[#found + 1], bytes = page[i], bytes + #page[i] + #tostring(members[page[i]])
    end
    return model.some_of(members, reply[1] ~= '0' and (may_be_cut or bytes > 500000) and #found or math.huge)(found)
  end
end

---@param operation 'UNION'|'INTER'|'DIFF'
---@param sources table<string, number>[]
---@param aggregate fun(a: number, b: number): number
---@return table<string, number>
function model.combine(operation, sources, aggregate)
  local result = shallow(sources[1])
  for i = 2, #sources do
    for member, score in pairs(operation == 'UNION' and sources[i] or shallow(result)) do
      local a, b = result[member], sources[i][member]
      if operation == 'DIFF' then
        result[member] = not b and a or nil
      else
        result[member] = a and b and aggregate(a, b) or operation == 'UNION' and score or nil
      end
    end
  end
  return result
end

--- Declares LMPOP or ZMPOP, and its blocking form.
---@param command function
---@param name string
---@param type string
---@param sides string
---@param pop fun(run: sim.Run, key: string, side: string, count: any): any[]
function model.multi_pop(command, name, type, sides, pop)
  local form = ('(1 $%s|2 $%s $%s) %s [COUNT (1|2|3)]'):format(type, type, type, sides)
  for at = 2, 3 do
    command(at == 2 and name or 'B' .. name, at == 2 and form or '$seconds ' .. form, function(self, args, options)
      return self:block(at == 3 and args[2] or nil, function()
        for i = at + 1, at + args[at] do
          if self:awaited(args[i], type) then return { args[i], pop(self, args[i], args[at + args[at] + 1], options.COUNT or 1) } end
        end
      end)
    end)
  end
end

-- ---- States ----

---@return sim.State
function model.empty() return { entries = {}, sessions = {}, ids = {} } end

---@param state sim.State
---@return integer equal for equal states
function model.id(state)
  local ids = {}
  for key, entry in pairs(state.entries) do
    entry.id = entry.id or id_of(state.ids, entry)
    ids[key] = entry.id
  end
  for connection, session in pairs(state.sessions) do ids[connection] = next(session) and session end
  return id_of(state.ids, ids)
end

--- Iterates over the runs of an operation. Each gives the next state, or false and the results of run:perform().
---@param state sim.State
---@param operation sim.Operation
---@param times? fun(): number[] as in sim.Run; needed unless the operation's time is exact
---@return fun(): sim.State|false|nil, string[]?, any, any
function model.outcomes(state, operation, times)
  local choices, is_first = {}, true
  return function()
    while choices[1] and choices[#choices].taken == choices[#choices].count do choices[#choices] = nil end
    if choices[1] then choices[#choices].taken = choices[#choices].taken + 1 elseif not is_first then return nil end
    is_first = false
    local self = setmetatable({ entries = shallow(state.entries), sessions = state.sessions, ids = state.ids, operation = operation,
      now = { operation.earliest, operation.latest }, choices = choices, chosen = 0, is_alive = {}, is_passed = {}, newest = 0,
      times = times }, run)
    local args, expected, reply = self:perform()
    return not args and { entries = self.entries, sessions = self.sessions, ids = self.ids }, args, expected, reply
  end
end

return model
