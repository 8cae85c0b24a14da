-- flotilla lease grant, renew, revoke, show; the options --ttl, --lease and --keep-ttl.
--
-- These leases outlive the process, unlike those of db:lease(). Their transactions call libflotilla directly, because
-- they must not be repeated: the key may have another holder by then.

local cli = require 'cli'
local client = require 'client'
local ffi = require 'ffi'
require 'flotilla.txn' -- declares the C functions

local core = client.flotilla._core
local lib, OK = core.lib, 0

local lease = {}

---@class cli.Lease  a key that a transaction has read
---@field name string
---@field tx ffi.cdata*
---@field item any  a flotilla_item_t, which points into the transaction

---@param db any
---@param name string
---@return cli.Lease
local function read(db, name)
  local box, item, e = ffi.new 'flotilla_txn_t *[1]', ffi.new 'flotilla_item_t', db.shared.error
  if lib.flotilla_txn_begin(core.c_handle(db), db.ns, box, e) ~= OK then client.fail(core.error_from(e)) end
  local tx = ffi.gc(box[0], lib.flotilla_txn_close)
  if lib.flotilla_txn_get(tx, core.bytes('name', name), item, e) ~= OK then client.fail(core.error_from(e)) end
  return { name = name, tx = tx, item = item }
end

--- Like read(), but fails unless the key is a lease.
---@param db any
---@param name string
---@param token_text string?
---@return cli.Lease
local function find(db, name, token_text)
  local token = token_text and client.number('--token', token_text)
  local l = read(db, name)
  if not l.item.found then cli.fail(cli.NO, 'there is no lease "%s": it may have expired; flotilla lease grant makes one', name) end
  if l.item.expires == 0 then cli.fail(cli.NO, 'the key "%s" has no time to live, so it is no lease', name) end
  if token and token ~= l.item.version then cli.fail(cli.NO, 'the lease "%s" has another token now', name) end
  return l
end

---@param l cli.Lease
---@return any version
local function commit(l)
  local committed, e = ffi.new 'flotilla_committed_t', ffi.new 'flotilla_error_t' ---@type any, any
  local err = lib.flotilla_txn_commit(l.tx, committed, e) ~= OK and core.error_from(e)
  if err and err.code == 'ABORTED' then cli.fail(cli.NO, '"%s" has just ended, or was taken by another client', l.name) end
  return client.check(committed.version, err)
end

---@param given table
---@return integer ms
local function required_ttl(given)
  if not given.ttl then cli.usage '--ttl is missing: how long the lease lasts from now, such as 30s' end
  return cli.duration 'ttl'
end

---@param given table
---@param words string[]
function lease.grant(given, words)
  local expiry = ffi.new('flotilla_expiry_t', required_ttl(given))
  local l = read(client.open(given.namespace), words[1])
  if l.item.found then cli.fail(cli.NO, 'the key "%s" exists: renew it, or take another name', l.name) end
  lib.flotilla_txn_put(l.tx, l.item.key, core.bytes('value', ''), expiry, nil)
  cli.print(client.decimal(commit(l)) .. '\n')
end

---@param given table
---@param words string[]
function lease.renew(given, words)
  local ttl_ms = required_ttl(given)
  local l = find(client.open(given.namespace), words[1], given.token)
  lib.flotilla_txn_touch(l.tx, l.item.key, ttl_ms, nil)
  commit(l)
end

---@param given table
---@param words string[]
function lease.revoke(given, words)
  local l = find(client.open(given.namespace), words[1], given.token)
  lib.flotilla_txn_delete(l.tx, l.item.key, nil)
  commit(l)
end

---@param given table
---@param words string[]
function lease.show(given, words)
  local l = find(client.open(given.namespace), words[1])
  local value, expires = core.string_of(l.item.value) or '', cli.time(client.ms_of(l.item.expires))
  cli.show(cli.record('token expires value', { token = l.item.version, expires = expires, value = value }))
end

--- Returns the expiry that the options give to the keys of a command.
---@param db any
---@param given { ttl: string?, lease: string?, keep_ttl: boolean? }
---@return table expiry  a flotilla.Expiry
function lease.expiry(db, given)
  if given.ttl and given.lease then cli.usage 'give either --ttl or --lease' end
  return {
    ttl_ms = given.ttl and cli.duration 'ttl',
    lease = given.lease and require('flotilla.lease').of_another(given.lease, find(db, given.lease).item.version),
    keep = given.keep_ttl,
  }
end

return lease
