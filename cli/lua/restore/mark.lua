-- The mark: a raw key that says which restore is writing. "default" cannot be renamed, so only the mark shows that it is not
-- finished. A restore without "default" sets it in one of its temporary namespaces.
--
--   BACKUP_ID STATE: run flotilla restore with the same backup again (RESTORE_ID CLIENT_ID)
--
-- 1. A restore that reads another RESTORE_ID stops (restore_stop_if_replaced() in cli/backup/restore_rows.c).
-- 2. Raw rows are exactly-once writes (docs/reference/wire.md), so one that arrives after the end of the restore changes nothing. This
--    also holds for those of an earlier attempt: the next one takes CLIENT_ID from the mark, and continues with greater numbers.

local cli = require 'cli'
local client = require 'client'
local hex = require 'repository.hex'
local native = require 'repository.native'

---@class restore.Mark
---@field backup_id string
---@field restore_id string
---@field client_id string  all three have 16 hexadecimal digits
---@field target restore.Target?  whose namespace has the mark; nil: none can
---@field text string?            as it was last read
local mark = { NOT_WHOLE = 'is not whole', KEY = 'flotilla: this namespace is being restored' } -- BACKUP_MARK

local ALL_WRITTEN = 'has all rows'

---@param namespace integer?
---@return any db
local function open(namespace) return client.borrow(cli.primitive('open_namespace', { name = 'default' }).handle, assert(namespace)) end

---@param backup_id string
---@return restore.Mark
function mark.new(backup_id)
  local random = hex.encode(native.random_key())
  return setmetatable({ backup_id = backup_id, restore_id = random:sub(1, 16), client_id = random:sub(17, 31) .. '1' }, { __index = mark })
end

--- Returns true if the error means that the namespace's shard function fails for the key. It need not accept all keys.
---@param target restore.Target
---@param err table?
---@return boolean
local function is_refused(target, err) return err ~= nil and err.code == 'INVALID_ARGUMENT' and target.source['function'] ~= '' end

--- Makes this the namespace of the mark, unless it cannot have the key. Returns true if an earlier attempt has set the mark, and
--- fails if the restore of another backup has.
---@param target restore.Target
---@return boolean
function mark:read(target)
  local text, err = open(target.id):get(mark.KEY)
  if is_refused(target, err) then return false end
  self.target, self.text = target, client.check(text, err)
  if not self.text then return false end
  if self.text:sub(1, #self.backup_id) ~= self.backup_id then
    cli.fail(cli.NO, 'another backup was partly restored into the namespace "default": finish that restore first')
  end
  self.client_id = self.text:match '%(%x+ (%x+)%)$' or self.client_id -- release 0.2 writes none
  return true
end

---@param state string
function mark:set(state)
  local text = ('%s %s: run flotilla restore with the same backup again (%s %s)'):format(self.backup_id, state, self.restore_id,
    self.client_id)
  client.check(open(assert(self.target).id):put(mark.KEY, text))
end

---@param target restore.Target
function mark.remove(target)
  local _, err = open(target.id):delete(mark.KEY)
  if err and not is_refused(target, err) then client.fail(err) end
end

--- Returns the state in which only the renaming is left. It holds only for the namespaces with these ids.
---@param ids integer[]
---@return string
function mark.all_written(ids)
  local bytes = {} -- each id as field 1 of a Protocol Buffers message
  for _, id in ipairs(ids) do
    bytes[#bytes + 1] = '\8'
    while id >= 128 do bytes[#bytes + 1], id = string.char(128 + id % 128), math.floor(id / 128) end
    bytes[#bytes + 1] = string.char(id)
  end
  return ('%s in %s'):format(ALL_WRITTEN, hex.encode(native.hash(table.concat(bytes)):sub(1, 8):reverse()))
end

--- Returns true if the mark that was read has that state. Release 0.2 names no ids.
---@param ids integer[]
---@return boolean
function mark:says_all_written(ids)
  local state = (self.text or ''):match '^%x+ ([^:]*):'
  return state == mark.all_written(ids) or state == ALL_WRITTEN
end

---@return any  CLIENT_ID as a u64
function mark:client()
  local id = 0ULL
  for digit in self.client_id:gmatch '%x' do id = id * 16 + tonumber(digit, 16) end
  return u64(tostring(id):match '%d+')
end

return mark
