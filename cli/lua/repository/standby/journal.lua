-- The write-ahead journal of a standby, with which it goes from one consistent state to the next without its repository:
--
--   store the entry in the home ---> commit ---> apply it ---> commit
--   the old state is untouched       '-- whoever takes over applies it again --'
--
-- An entry is a piece of changes, or the switch to a generation that was loaded beside the old one. It is stored in a sealed box, which
-- is compressed, and opens only if all its parts are those of this entry.

local cli = require 'cli'
local default = require 'repository.standby.default'
local hex = require 'repository.hex'
local native = require 'repository.native'
local replica = require 'repository.standby.replica'
local token = require 'repository.standby.token'

local journal = {}

local CHANGE_BYTES_MIN = 8 -- for each row that it writes

---@class repository.JournalEntry  the part that is in the state
---@field after table          the fields of the second commit
---@field to string?           the changes count up to this stamp
---@field staging integer?     the namespace whose rows replace those of "default"
---@field is_cleared boolean?  the old ones are gone
---@field basis string?        token.basis_of() the state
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

--- Takes the standby to its next state.
---@param s repository.Standby
---@param before table  the fields of the first commit
---@param entry repository.JournalEntry
---@param content repository.JournalContent
function journal.run(s, before, entry, content)
  local key = native.random_key()
  entry.key, entry.parts = hex.encode(key), s.home:write_journal(native.seal(encode(content), native.recipient(key)))
  entry.basis, before.journal = token.basis_of(token.merge(token.merge({}, s.token.state), before)), entry
  s.token:commit(before, rows_in(content))
  apply(s, content)
end

--- Finishes the entry that an earlier attempt has left, if there is one.
---@param s repository.Standby
function journal.finish(s)
  local entry = s.token.state.journal
  if not entry then return end
  if entry.staging then cli.warn 'finishing the switch to the backup that was loaded' end
  local content = decode(native.unseal(s.home.read_journal(entry.parts), hex.decode(entry.key)))
  s.token:commit(nil, rows_in(content))
  apply(s, content)
end

return journal
