-- The write-ahead journal of a standby, with which it goes from one consistent state to the next without its repository:
--
--   store the entry in the home ---> commit ---> apply it ---> commit
--   the old state is untouched       '-- whoever takes over applies it again --'
--
-- An entry is a piece of changes, or the switch to a generation that was loaded beside the old one. It is stored in a sealed box, which
-- is compressed, and opens only if all its parts are those of this entry.
--
-- If the standby has hard rules, the changes are divided into *groups* for which the same rules hold. Each group gets a box of its own,
-- which the home places like those rows. The entry then has only the list of the groups.

local cli = require 'cli'
local default = require 'repository.standby.default'
local hex = require 'repository.hex'
local native = require 'repository.native'
local replica = require 'repository.standby.replica'
local room = require 'repository.standby.room'
local scopes = require 'lib.rules.scopes'
local token = require 'repository.standby.token'

local journal = {}

local CHANGE_BYTES_MIN = 8 -- for each row that it writes

---@class repository.JournalEntry  the part that is in the state
---@field after table          the fields of the second commit
---@field to string?           the changes count up to this stamp
---@field staging integer?     the namespace whose rows replace those of "default"
---@field is_cleared boolean?  the old ones are gone
---@field basis string?        token.basis_of() the state
---@field grouped_basis string?  in place of that, so that release 0.7 passes over an entry with groups
---@field key string?          in hex
---@field parts integer?

---@class repository.JournalContent
---@field changes string
---@field settings repository.Settings?  all of them; nil: they stay

---@param content repository.JournalContent
---@return string
local function encode(content)
  local texts = {}
  local function add(text) texts[#texts + 1], texts[#texts + 2] = #text .. '\n', text end
  add(content.changes)
  for name, text in pairs(content.settings or {}) do
    add(name)
    add(text)
  end
  return table.concat(texts)
end

---@param text string  from a box, whose seal vouches for it
---@return repository.JournalContent
local function decode(text)
  local at = 1
  local function take()
    local bytes, from = text:match('^(%d+)\n()', at)
    at = from + tonumber(bytes)
    return text:sub(from, at - 1)
  end
  local content = { changes = take() }
  content.settings = at <= #text and {} or nil
  while at <= #text do
    local name = take()
    content.settings[name] = take()
  end
  return content
end

--- Returns how many sequence numbers an entry may use.
---@param content repository.JournalContent
---@return number
local function rows_in(content) return math.ceil(#content.changes / CHANGE_BYTES_MIN) end

--- Replaces the rows of "default".
---@param its repository.Token
---@param entry repository.JournalEntry
local function replace_default(its, entry)
  if not entry.is_cleared then
    default.clear(its)
    its:commit { journal = token.merge({ is_cleared = true }, entry) }
  end
  default.copy(its, entry.staging)
end

--- Applies the entry that the state has. The last commit has granted the numbers for its rows.
---@param s repository.Standby
---@param content repository.JournalContent
local function apply(s, content)
  local state = s.token.state
  local entry, fields = assert(state.journal), { journal = false }
  if content.settings then
    s.replica = replica.new(s.token, state.generation, content.settings)
    s.replica:drop_others(s.reload and s.reload.replica, entry.staging) -- first, because their number is limited
    s.replica:create(s.replica:uncreated())
    s.replica:set_replicas()
    s.home:save(s.replica.settings)
    s.token:commit(nil, rows_in(content))
  end
  if content.changes ~= '' then
    s.token:write { namespaces = s.replica:existing(), changes = content.changes, from = u64(state.done), to = u64(entry.to) }
  end
  if entry.staging then replace_default(s.token, entry) end
  local is_lost = entry.staging and not replica.names()[entry.staging] -- somebody has dropped it, so a backup must be loaded again
  s.token:commit(is_lost and fields or token.merge(fields, entry.after))
end

--- Divides changes by the bounds of the hard rules. It leaves out those of dropped namespaces, which no rule covers any more.
---@param changes string
---@param targets repository.Target[]
---@param bounds string[]  of home:bounds()
---@return table<integer, string[]>  by the index of the bound; 0: before the first
local function divide(changes, targets, bounds)
  local starts, indexes, own, with_records, groups, names = {}, {}, {}, {}, {}, replica.names()
  for _, ns in ipairs(targets) do
    if not ns.target then room.fail(('there is no place for the namespace "%s"'):format(ns.name)) end
    own[#own + 1] = names[ns.target] and ns or nil
    with_records[#with_records + 1] = ns.has_records and { id = ns.id } or nil
  end
  table.sort(with_records, function(a, b) return a.id < b.id end)
  table.sort(own, function(a, b) return a.target < b.target end)
  local at = 0
  for _, ns in ipairs(own) do -- the changes have the ids of the first cluster, and the bounds those of the standby
    local first, beyond = scopes.encode(ns.target), scopes.encode(ns.target + 1)
    while bounds[at + 1] and bounds[at + 1] <= first do at = at + 1 end
    starts[#starts + 1], indexes[scopes.encode(ns.id)] = scopes.encode(ns.id), at
    while bounds[at + 1] and bounds[at + 1] < beyond do
      at = at + 1
      local start = scopes.encode(ns.id, bounds[at]:sub(#first + 1))
      starts[#starts + 1], indexes[start] = start, at
    end
    indexes[scopes.encode(ns.id + 1)] = indexes[scopes.encode(ns.id + 1)] or false
  end
  for start, index in pairs(indexes) do starts[#starts + 1] = not index and start or nil end
  table.sort(starts)
  for i, text in ipairs(native.group_changes(changes, starts, with_records)) do
    local index = text ~= '' and indexes[starts[i]]
    if index then
      groups[index] = groups[index] or {}
      table.insert(groups[index], text)
    end
  end
  return groups
end

--- Stores an entry in the home, and sets the fields with which it is found.
---@param s repository.Standby
---@param entry repository.JournalEntry
---@param content repository.JournalContent
---@param targets repository.Target[]
---@param basis string
local function store(s, entry, content, targets, basis)
  local key, boxes, list = native.random_key(), {}, {}
  local function seal(text) return native.seal(text, native.recipient(key)) end
  local bounds = content.changes ~= '' and s.home:bounds() or {}
  for index, texts in pairs(bounds[1] and divide(content.changes, targets, bounds) or {}) do
    local box = { text = seal(table.concat(texts)), bound = bounds[index] or scopes.encode(0), limit = bounds[index + 1] }
    boxes[#boxes + 1], list[#list + 1] = box, ('%s %d\n'):format(hex.encode(box.bound), s.home.parts_of(box.text))
  end
  local text = seal(encode { changes = bounds[1] and table.concat(list) or content.changes, settings = content.settings })
  boxes[#boxes + 1] = { text = text }
  s.home:write_journal(boxes)
  entry.key, entry.parts, entry[bounds[1] and 'grouped_basis' or 'basis'] = hex.encode(key), s.home.parts_of(text), basis
end

---@param s repository.Standby
---@param entry repository.JournalEntry
---@return repository.JournalContent
local function load(s, entry)
  local function read(parts, bound) return native.unseal(s.home.read_journal(parts, bound), hex.decode(entry.key)) end
  local content, texts = decode(read(entry.parts)), {}
  if not entry.grouped_basis then return content end
  for bound, parts in content.changes:gmatch '(%x+) (%d+)\n' do texts[#texts + 1] = read(tonumber(parts), hex.decode(bound)) end
  content.changes = table.concat(texts)
  return content
end

--- Takes the standby to its next state.
---@param s repository.Standby
---@param before table  the fields of the first commit
---@param entry repository.JournalEntry
---@param content repository.JournalContent
function journal.run(s, before, entry, content)
  local basis = token.basis_of(token.merge(token.merge({}, s.token.state), before))
  local targets = (content.settings and replica.new(s.token, s.token.state.generation, content.settings) or s.replica).targets
  store(s, entry, content, targets, basis)
  before.journal = entry
  s.token:commit(before, rows_in(content))
  apply(s, content)
end

--- Finishes the entry that an earlier attempt has left, if there is one.
---@param s repository.Standby
function journal.finish(s)
  local entry = s.token.state.journal
  if not entry then return end
  if entry.staging then cli.warn 'finishing the switch to the backup that was loaded' end
  local content = load(s, entry)
  s.token:commit(nil, rows_in(content))
  apply(s, content)
end

return journal
