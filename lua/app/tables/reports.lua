-- flotilla: app/tables/reports.lua
-- What commands ask about tables. An answer about all rows comes in pages, each of which is one call with a cursor.
local bookmark = require 'flotilla.jobs.bookmark'
local changes = require 'flotilla.tables.changes'
local cursor = require 'flotilla.tables.cursor'
local entries = require 'flotilla.tables.entries'
local fields = require 'flotilla.tables.fields'
local jobs = require 'flotilla.jobs'
local keys = require 'flotilla.keys'
local record = require 'flotilla.jobs.record'
local replaced = require 'flotilla.tables.replaced'
local schema = require 'flotilla.tables.schema'
local state = require 'flotilla.tables.state'
local truncate = require 'flotilla.tables.truncate'

local reports = {}

local PAGE_KEYS, PAGE_BYTES, SPENT_MAX = 500, 256 * 1024, 0.5

-- Calls `visit` for the next keys of a range. A key that exceeds the rest of the budget begins the next page.
---@param tx flotilla.Tx
---@param from string
---@param to string
---@param after string?  a cursor
---@param visit fun(key: string, value: string)
---@return string? cursor  for the rest, if there may be any
---@return integer passed  keys
local function visit_page(tx, from, to, after, visit)
  from = after and native.key_after(assert(cursor.decode(after))) or from
  local page, is_cut = tx:scan { from = from, to = to, limit = PAGE_KEYS, bytes = PAGE_BYTES }
  local passed = 0
  local place, problem = native.try(function()
    for i, item in ipairs(page) do
      visit(item.key, item.value)
      passed = i
      if native.spent() > SPENT_MAX then return end
    end
  end)
  if place and passed == 0 then error(('could not read %s: %s'):format(entries.show(page[1].key), tostring(problem)), 0) end
  return (passed < #page or is_cut or #page == PAGE_KEYS) and cursor.encode(page[passed].key) or nil, passed
end

---- The stages of indexes ----

---@param tx flotilla.Tx
---@param index flotilla.IndexSchema
---@param stored flotilla.TableState
---@return table
local function describe(tx, index, stored)
  local known, job = stored.indexes[index.name], record.load(tx, state.job_name(index))
  local row = { index = index.path, fields = index.signature, stage = known.stage, problems = known.problems or {} }
  for _, old in ipairs(known.stage ~= 'removing' and not state.is_whole(known) and stored.replaced or {}) do
    local is_closer = not row.replaces or old.name == index.name or replaced.resembles(index, old)
    if is_closer and replaced.is_successor(index, old) then row.replaces = ('%s (%s)'):format(old.path, old.signature) end
  end
  if known.stage == 'ready' and job and native.timer(record.key(job.name)) then row.stage = 'building' end -- a rebuild
  if row.stage == 'building' or row.stage == 'removing' then
    row.keys_total = job and job.prefix == index.rows and job.turns_at and math.max(job.turns_at, job.count) or nil
    row.keys_done, row.at = job and job.count, job and job.key and entries.show(job.key)
    if not job or job.reason then table.insert(row.problems, job and tostring(job.reason) or 'its job was cancelled') end
    if job and not native.timer(record.key(job.name)) then table.insert(row.problems, 'its job has no timer, as after kv load') end
  end
  return row
end

--- Returns the names of the tables, and a row for each index.
---@param tx flotilla.Tx
---@return { tables: string[], indexes: table[] }
function reports.status(tx)
  local report, schemas = { tables = {}, indexes = {} }, schema.of_app()
  for name, stored in pairs(changes.states(tx)) do
    local t = schemas[name]
    for _, index in ipairs(t and not state.is_ahead(stored) and t.indexes or {}) do
      local known = stored.indexes[index.name]
      if not known or known.signature ~= index.signature or known.stage == 'removing' then
        stored.indexes[index.name] = { fields = index.fields, unique = index.unique, signature = index.signature, stage = 'waiting' }
      end
    end
    report.tables[#report.tables + 1] = t and name
    for index_name, known in pairs(stored.indexes) do
      table.insert(report.indexes, describe(tx, schema.index(name, index_name, known), stored))
    end
  end
  return report
end

--- Returns the indexes that writers maintain although tables.lua lacks them, for the PD leader (declared_indexes.lua).
---@param tx flotilla.Tx
---@param number integer  of the revision that the caller means
---@return { indexes: table[], is_final: boolean }  `is_final`: there are none, and only another revision can change that
function reports.replaced(tx, number)
  local found, running, its_number = {}, native.revision()
  local is_settled = its_number == number
  for name, t in pairs(schema.of_app()) do
    local stored, declared = state.load(tx, name), {}
    for _, index in ipairs(t.indexes) do declared[index.name] = index.signature end
    for index_name, known in pairs(stored.indexes) do
      if known.stage ~= 'removing' and known.signature ~= declared[index_name] then
        found[#found + 1] = schema.for_rules(t, schema.index(name, index_name, known))
      end
    end
    for _, old in ipairs(stored.replaced or {}) do found[#found + 1] = schema.for_rules(t, old) end
    is_settled = is_settled and stored.revision == running
  end
  return { indexes = found, is_final = is_settled and not found[1] }
end

--- Returns the job that empties a table.
---@param tx flotilla.Tx
---@param name string
---@return flotilla.Job?
function reports.truncation(tx, name) return jobs.get(tx, truncate.job_name(name)) end

---- Whether indexes agree with their rows ----

-- Returns what is wrong with the entry of a row.
---@param tx flotilla.Tx
---@param index flotilla.IndexSchema
---@param row table
---@param id string
---@return string?
local function fault_of_row(tx, index, row, id)
  local key, is_exclusive = entries.key(index, row, id)
  if #key > entries.KEY_BYTES_MAX then return entries.too_long(index, id) end
  local rival = is_exclusive and entries.rival(tx, index, key, id)
  if rival then return entries.duplicate(index, id, rival, key) end
  if tx:get(key) ~= id then return ('the row %s has no entry'):format(entries.show(index.rows .. id)) end
  if (tx:expiry(key) or math.huge) >= (tx:expiry(index.rows .. id) or math.huge) then return nil end
  return ('the row %s outlives its entry'):format(entries.show(index.rows .. id))
end

--- Checks a page of the rows of a table, or of the entries behind them, for the indexes whose builds have ended.
---@param tx flotilla.Tx
---@param name string
---@param after string?
---@return { rows: integer, faults: { of: string, text: string }[], after: string? }
function reports.check(tx, name, after)
  local report, prefix, indexes = { rows = 0, faults = {} }, keys.encode(name), {}
  local stored = state.load(tx, name)
  for index_name, known in pairs(stored.indexes) do
    if known.stage == 'ready' or known.stage == 'stopped' then indexes[#indexes + 1] = schema.index(name, index_name, known) end
  end
  local function note(of, text) report.faults[#report.faults + 1] = text and { of = of, text = text } end
  local function check_entry(key, id)
    for _, index in ipairs(indexes) do
      local is_stale = key:sub(1, #index.prefix) == index.prefix and not entries.read_row(tx, index, key, id)
        and not replaced.needs(tx, stored.replaced, key, id) and not bookmark.is_at(index.prefix, key)
      if is_stale and (tx:ttl(key) or 0) > entries.GRACE_MS then note(index.path, ('the entry %s has no row'):format(entries.show(key))) end
    end
  end
  local rest, passed = visit_page(tx, prefix, keys.encode(name .. '/'), after, function(key, value)
    if key:sub(1, #prefix) ~= prefix then return check_entry(key, value) end
    local row = entries.decode(value)
    report.rows = report.rows + 1
    if not row then return note(name, ('the value of %s is no row'):format(entries.show(key))) end
    for _, index in ipairs(indexes) do note(index.path, fault_of_row(tx, index, row, key:sub(#prefix + 1))) end
  end)
  report.after, report.rows = rest, math.min(report.rows, passed) -- the next page counts a row that was only begun
  return report
end

---- Whether a new revision would misread rows ----

-- Returns the fields of a new declaration that a stored row may not fit.
---@param new flotilla.TableDeclaration
---@param old flotilla.TableSchema|flotilla.TableDeclaration|nil
---@param stored_fields table<string, true>  that rows may have besides
---@return string[]
local function doubtful_fields(new, old, stored_fields)
  local names = {}
  for name, kind in pairs(new.fields) do
    local was = old and old.fields[name]
    local is_sure = was and fields.covers(kind, was) or old and not was and not stored_fields[name] and kind:find '?'
    if not is_sure then names[#names + 1] = name end
  end
  return names
end

--- Looks at a page of the rows of a table, unless its new declaration surely fits them.
---@param tx flotilla.Tx
---@param name string
---@param declaration string  as from `.declared_tables`
---@param after string?
---@param before string?  after a push: the declaration of the revision before, which may have written until then
---@return { problem: string?, after: string? }
function reports.misread(tx, name, declaration, after, before)
  if pcall(redis.call, 'PING') then return { problem = 'tables need a namespace of the mode txn, and this one has the mode redis' } end
  local new, old, report = json.decode(declaration), before and json.decode(before) or schema.of_app()[name], {}
  local names = doubtful_fields(new, old, before and {} or state.load(tx, name).fields)
  local as_index = schema.index(name, '', { fields = new.key, unique = true })
  local has_other_key = not old or table.concat(old.key, ',') ~= table.concat(new.key, ',')
  if not names[1] and not has_other_key then return report end
  local function problem_of(key, row)
    if not row then return 'its value is no row' end
    for _, field in ipairs(names) do
      local kind = new.fields[field]
      if not fields.allows[kind](row[field]) then return fields.mismatch(name .. '.' .. field, kind, row[field]) end
    end
    local id = entries.key(as_index, row, ''):sub(#as_index.prefix + 1)
    return has_other_key and as_index.rows .. id ~= key and ('its key is not its %s'):format(table.concat(new.key, ', ')) or nil
  end
  local from, to = keys.range(name)
  report.after = visit_page(tx, from, to, after, function(key, value)
    local problem = not report.problem and problem_of(key, entries.decode(value))
    if not problem then return end
    report.problem = (before and 'it misreads the row %s, which the revision before has written: %s; change the row, or roll back' or
      'tables.lua would misread the stored row %s: %s; change the rows first, or add a field with ?, or a new table')
      :format(entries.show(key), problem)
  end)
  return report
end

return reports
