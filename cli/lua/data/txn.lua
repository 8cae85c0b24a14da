-- flotilla txn, and flotilla kv increment.

local cli = require 'cli'
local client = require 'client'
local ffi = require 'ffi'
local lease = require 'data.lease'

local txn = {}

---@class cli.Step
---@field name string
---@field key string
---@field key_text string  as it was typed
---@field operand any  the VALUE or N

---@param text string
local function value_of(text) return cli.decode_value('the value', text) end
---@param text string
local function version_of(text) return client.number('N', text) end
---@param text string
local function amount_of(text) return ffi.cast('int64_t', client.number('N', text, 0x7fffffffffffffffULL)) end

---@class cli.StepKind
---@field usage string
---@field writes? boolean
---@field parse? function
---@field run fun(tx: any, key: string, operand: any, expiry: table): table[]?  a step that reads returns rows

---@type table<string, cli.StepKind>
local STEPS = {
  ['if-version'] = { usage = 'KEY N', parse = version_of, run = function(tx, key, n) tx:check(key, { version = n }) end },
  ['if-absent'] = { usage = 'KEY', run = function(tx, key) tx:check(key, { exists = false }) end },
  ['if-exists'] = { usage = 'KEY', run = function(tx, key) tx:check(key, { exists = true }) end },
  ['if-value'] = { usage = 'KEY VALUE', parse = value_of, run = function(tx, key, value) tx:check(key, { value = value }) end },
  put = { usage = 'KEY VALUE', writes = true, parse = value_of, run = function(tx, key, value, expiry) tx:put(key, value, expiry) end },
  delete = { usage = 'KEY', writes = true, run = function(tx, key) tx:delete(key) end },
  add = { usage = 'KEY N', writes = true, parse = amount_of, run = function(tx, key, n, expiry) tx:add(key, n, expiry) end },
  subtract = { usage = 'KEY N', writes = true, parse = amount_of, run = function(tx, key, n, expiry) tx:add(key, -n, expiry) end },
  scan = { usage = 'PREFIX', run = function(tx, prefix) return tx:scan { prefix = prefix } end },
  get = {
    usage = 'KEY',
    run = function(tx, key)
      local value, version = tx:cas_get(key)
      return { value and { key = key, version = version, value = value } }
    end,
  },
}

---@param words string[]
---@return cli.Step[] steps, cli.Step[] conditions
local function parse(words)
  local steps, conditions, at = {}, {}, 1
  while words[at] do
    local name, key_text, operand = words[at], words[at + 1], words[at + 2]
    local kind = STEPS[name]
    if not kind then cli.usage('"%s" begins no step, such as get KEY or put KEY VALUE', name) end
    at = at + (kind.parse and 3 or 2)
    if not words[at - 1] then cli.usage('an argument is missing: %s %s', name, kind.usage) end
    local key = cli.decode('the key', key_text)
    if #key > client.KEY_BYTES_MAX or key == '' and name ~= 'scan' then
      cli.usage('the key of %s must have 1 to %d bytes', name, client.KEY_BYTES_MAX)
    end
    steps[#steps + 1] = { name = name, key = key, key_text = key_text, operand = kind.parse and kind.parse(operand) }
    if name:find '^if%-' then conditions[#conditions + 1] = steps[#steps] end
  end
  return steps, conditions
end

---@param reads table[][]
local function add_reads(reads)
  for _, rows in ipairs(reads) do
    for i, row in ipairs(rows) do rows[i] = cli.record('key version value', row) end
    cli.add_rows(rows)
  end
end

---@param given table
---@param words string[]
function txn.run(given, words)
  local coding, steps, conditions = cli.coding(), parse(words)
  local db, stores = client.open(given.namespace), false
  for _, step in ipairs(steps) do
    stores = stores or STEPS[step.name].writes and step.name ~= 'delete' or false
    if STEPS[step.name].writes then cli.primitive('guard_indexes', { key = step.key }) end
  end
  if (given.ttl or given.lease) and not stores then cli.usage '--ttl and --lease need a step put, add or subtract' end
  local expiry = lease.expiry(db, given)
  local committed = ffi.new 'flotilla_committed_t' ---@type any
  local reads, err = db:transaction(function(tx)
    local reads = {}
    tx.committed, committed.failed_check = committed, #conditions -- it counts from 0, so this is none of them
    for _, step in ipairs(steps) do reads[#reads + 1] = STEPS[step.name].run(tx, step.key, step.operand, expiry) end
    return reads
  end)
  local failed = err and err.code == 'CONFLICT' and conditions[tonumber(committed.failed_check) + 1]
  if failed then cli.fail(cli.NO, 'the condition %s "%s" is false; nothing was written', failed.name, failed.key_text) end
  if err then client.fail(err) end
  if reads[1] then cli.stream_rows({ coding = coding }, add_reads, reads) end
end

---@param given table
---@param words string[]
function txn.increment(given, words)
  local by = given.by or '1'
  local delta = by:find '^%-?%d+$' and require('posix').int64(by)
  if not delta then cli.usage('--by must be a whole number of 64 bits, not "%s"', by) end
  local key = cli.decode('the key', words[1])
  local db = client.open(given.namespace)
  cli.primitive('guard_indexes', { key = key })
  local sum = client.check(db:increment(key, delta, lease.expiry(db, given)))
  cli.print(client.decimal(sum) .. '\n')
end

return txn
