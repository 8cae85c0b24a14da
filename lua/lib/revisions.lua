-- Describes revisions of the policy (runtime/pd/records/revisions.h), and what differs between two of them.

local diff = require 'lib.diff'

local revisions = {}

---@class kv.Revision
---@field files? { name: string, text: string }[]  nil: the nodes' own folders
---@field params table<string, any>  by names such as 'repair.replicas'
---@field [string] any

---@class kv.Difference of one file or parameter
---@field file? string
---@field param? string
---@field change 'added'|'changed'|'removed'
---@field text string  the unified diff of a file; the old and the new value of a parameter

---@param a table<string, any>
---@param b table<string, any>
---@return string[]  the keys of both, sorted
local function keys_of(a, b)
  local keys = {}
  for key in pairs(a) do keys[#keys + 1] = key end
  for key in pairs(b) do keys[#keys + 1] = a[key] == nil and key or nil end
  table.sort(keys)
  return keys
end

--- Writes the value of a parameter as `policy set` reads it.
---@param value any
---@return string
local function text_of(value)
  if value == nil then return 'not set' end
  if type(value) == 'string' then return '"' .. value:gsub('[%c"\\]', function(c) return ('\\u%04x'):format(c:byte()) end) .. '"' end
  if type(value) ~= 'table' then return tostring(value) end
  local items, is_list = {}, value[1] ~= nil or next(value) == nil
  for i, key in ipairs(keys_of(value, {})) do items[i] = (is_list and '' or text_of(key) .. ':') .. text_of(value[key]) end
  return (is_list and '[%s]' or '{%s}'):format(table.concat(items, ','))
end

---@param revision kv.Revision
---@return table<string, string>  the texts of its files by their names
function revisions.texts(revision)
  local texts = {}
  for _, file in ipairs(revision.files or {}) do texts[file.name] = file.text end
  return texts
end

---@return 'added'|'changed'|'removed'
local function change_of(old, new) return old == nil and 'added' or new == nil and 'removed' or 'changed' end

---@param old kv.Revision
---@param new kv.Revision
---@return kv.Difference[]
function revisions.compare(old, new)
  local list, a, b = {}, revisions.texts(old), revisions.texts(new)
  for _, name in ipairs(keys_of(old.params, new.params)) do
    local from, to = old.params[name], new.params[name]
    if text_of(from) ~= text_of(to) then
      list[#list + 1] = { param = name, change = change_of(from, to), text = ('%s: %s -> %s\n'):format(name, text_of(from), text_of(to)) }
    end
  end
  for _, name in ipairs(keys_of(a, b)) do
    if a[name] ~= b[name] then
      local head = ('--- %s\n+++ %s\n'):format(a[name] and 'a/' .. name or '/dev/null', b[name] and 'b/' .. name or '/dev/null')
      list[#list + 1] = { file = name, change = change_of(a[name], b[name]), text = head .. diff(a[name] or '', b[name] or '') }
    end
  end
  return list
end

--- Gives a revision the rules of another one in place of its own: their files, the files that these require, and their parameters.
---@param revision kv.Revision
---@param from kv.Revision
function revisions.take_rules(revision, from)
  local texts, theirs, is_taken = revisions.texts(revision), revisions.texts(from), {}
  local function take(name)
    if is_taken[name] then return end
    is_taken[name], texts[name] = true, theirs[name]
    for module in (theirs[name] or ''):gmatch 'require%s*%(?%s*["\']([%w_.-]+)' do take(module:gsub('%.', '/') .. '.lua') end
  end
  for _, name in ipairs(from.files and keys_of(texts, theirs) or {}) do
    if name:find '^rules/' then take(name) end
  end
  for _, name in ipairs(keys_of(revision.params, from.params)) do
    if name:find '^rules%.' then revision.params[name] = from.params[name] end
  end
  local files = {}
  for i, name in ipairs(keys_of(texts, {})) do files[i] = { name = name, text = texts[name] } end
  revision.files = files[1] and files
end

--- Returns a time such as 2026-03-01 09:31, in UTC.
---@param at_ms number
---@return string
local function time_of(at_ms)
  local minutes, year, month = math.floor(at_ms / 60000), 1970, 1
  local day, lengths = math.floor(minutes / 1440), { 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31 }
  while day >= lengths[month] do
    day, year, month = day - lengths[month], year + math.floor(month / 12), month % 12 + 1
    lengths[2] = year % 4 == 0 and (year % 100 ~= 0 or year % 400 == 0) and 29 or 28
  end
  return ('%d-%02d-%02d %02d:%02d'):format(year, month, day + 1, math.floor(minutes / 60) % 24, minutes % 60)
end

---@param r kv.Revision
---@return string
local function summary_of(r)
  if r.restores then return ('rollback to %d'):format(r.restores) end
  local trial = r.trial_ms and (' with a trial of %.0f min'):format(r.trial_ms / 60000) or ''
  if r.action == 'push' then return r.digest and 'push' .. trial or "back to the nodes' folders" end
  if r.unsets then return 'unset ' .. r.unsets .. trial end
  return ('%s = %s%s'):format(r.sets, r.value == nil and '...' or text_of(r.value), trial)
end

--- Returns the rows of `policy history`.
---@param list kv.Revision[]  without files and parameters, the newest first
---@return table[]
function revisions.rows(list)
  local rows = {}
  for i, r in ipairs(list) do
    rows[i] = {
      revision = r.revision, at_ms = r.at_ms, time = time_of(r.at_ms), who = r.who:gsub('^admin:', ''):gsub('([%d%]]):%d+$', '%1'),
      message = r.message, action = r.action, change = summary_of(r),
      is_pushed = r.digest ~= nil, is_automatic = r.is_automatic or false,
    }
  end
  return rows
end

return revisions
