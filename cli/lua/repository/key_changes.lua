-- flotilla backup changes: when keys have changed, and the last moment before each change.

local archive = require 'repository.archive'
local catalog = require 'repository.catalog'
local cli = require 'cli'
local contents = require 'repository.contents'
local native = require 'repository.native'
local options = require 'repository.options'
local settings = require 'repository.settings'
local stamps = require 'repository.stamps'

local EVENTS = { put = true, delete = true, expire = true, drop = true }

---@class repository.Search
---@field repo repository.Contents
---@field namespace string
---@field key string?     nil: all with the prefix
---@field prefix string
---@field event string?
---@field since_ms number
---@field until_ms number
---@field left number     rows that may still be shown
---@field has_namespace boolean
---@field has_found boolean?
---@field named table<integer, repository.Namespace>?  those that have had its name, by their ids
---@field locked_ms table<string, number>  since when a transaction has had each key

--- Returns what native.find_changes() looks for. Every change of a key of Redis writes its head (lua/redis/heads.lua).
---@param search repository.Search
---@param ns repository.Namespace
---@return table
local function query_of(search, ns)
  local prefix = search.key or search.prefix
  if ns.mode:find '^redis' then prefix = prefix:gsub('%z', '\0\255') .. (search.key and '\0\0' or '') end
  return { id = ns.id, mode = ns.mode, ['function'] = ns['function'], prefix = prefix, is_key = search.key ~= nil }
end

--- Returns the key that a user knows for a row; nil: there is none.
---@param ns repository.Namespace
---@param row string
---@return string?
local function key_of(ns, row)
  if not ns.mode:find '^redis' then return row end
  local at = row:find '%z[^\255]' or 0
  return at == #row - 1 and row:sub(at) == '\0\0' and (row:sub(1, at - 1):gsub('%z\255', '\0')) or nil
end

--- Returns the changes of a file that the search asks for, by their stamps.
---@param search repository.Search
---@param all repository.Settings
---@param changes repository.Changes
---@param span { from: any, to: any }
---@return table[]
local function find_in(search, all, changes, span)
  local found, named = {}, {}
  local events = settings.decode(archive.unseal(search.repo, changes.sealed_settings))
  local function note_namespaces()
    for _, ns in ipairs(settings.namespaces(all)) do named[ns.id] = ns.name == search.namespace and ns or named[ns.id] end
  end
  if events[1] or not search.named then note_namespaces() else named = assert(search.named) end
  for _, event in ipairs(events) do
    local ns = event.name:find '^namespace:' and cli.json(event.text)
    if ns and ns.mode == 'dropped' and ns.name == search.namespace then found[#found + 1] = { stamp = event.stamp, event = 'drop' } end
    settings.apply(all, { event }, span.from, span.to)
    if ns then note_namespaces() end
  end
  search.named, search.has_namespace = named, search.has_namespace or next(named) ~= nil
  local rows = next(named) and archive.unseal(search.repo, changes.sealed_rows) or ''
  for _, ns in pairs(named) do
    for _, change in ipairs(native.find_changes(rows, query_of(search, ns))) do
      change.key = key_of(ns, assert(change.key))
      found[#found + 1] = change.key and change or nil
    end
  end
  for i, change in ipairs(found) do change.place = i end
  table.sort(found, function(a, b) return a.stamp < b.stamp or a.stamp == b.stamp and a.place < b.place end)
  return found
end

--- Shows changes. A restore completes a committed transaction, so the moment before one is that before its lock.
---@param search repository.Search
---@param file repository.ChangesFile
---@param found table[]
---@param from any
---@param to any
local function show(search, file, found, from, to)
  local rows, locked_ms = {}, search.locked_ms
  for _, change in ipairs(found) do
    local ms, key = change.stamp > from and change.stamp <= to and stamps.time_at(file, change.stamp), change.key or ''
    local began_ms = locked_ms[key] or ms
    locked_ms[key] = change.event == 'lock' and began_ms or nil
    local is_wanted = EVENTS[change.event] and (search.event or change.event) == change.event
    if is_wanted and ms and ms >= search.since_ms and ms <= search.until_ms then
      search.left, search.has_found = search.left - 1, true
      if search.left < 0 then break end
      rows[#rows + 1] = cli.record('key time event bytes before', {
        time = native.print_time(ms), event = change.event, key = key, bytes = change.bytes or 0, before = native.print_time(began_ms - 1),
      })
    end
  end
  if rows[1] then cli.add_rows(rows) end
end

--- Reads a stretch, from its last backup before the time that is asked for.
---@param search repository.Search
---@param stretch repository.Stretch
local function search_stretch(search, stretch)
  local base = catalog.last(stretch.backups, function(backup) return backup.time_ms <= search.since_ms end) or stretch.backups[1]
  local all, from = settings.of_backup(native.read_head(search.repo:streams_of(base))), u64(base.stamp)
  local to = from
  for _, span in ipairs(stretch.files) do to = span.from_ms <= search.until_ms and span.to or to end
  search.named, search.locked_ms = nil, {}
  local reached = archive.read_stretch(search.repo, stretch, from, to, function(file, changes)
    if not changes then cli.fail(cli.NO, '%s was changed: run the command again for the other times', archive.path_of(file)) end
    show(search, file, find_in(search, all, assert(changes), { from = from, to = file.to }), from, stretch.to)
    from = file.to
    return search.left < 0
  end)
  if reached < to and search.left >= 0 then cli.fail(cli.NO, 'change files were deleted during the search: run the command again') end
end

---@param given repository.Given
---@return repository.Search
local function parse(given)
  if given.with and given.prefix then cli.usage 'give a key or --prefix, not both' end
  if given.event and not EVENTS[given.event] then cli.usage('--event must be put, delete, expire or drop, not "%s"', given.event) end
  local limit = stamps.number_of(cli.number('--limit', given.limit or cli.default_limit()))
  return {
    namespace = given.namespace or 'default', event = given.event, left = limit > 0 and limit or math.huge, has_namespace = false,
    key = given.with and cli.decode('the key', given.with), prefix = given.prefix and cli.decode('--prefix', given.prefix) or '',
    since_ms = options.at(given.since or '-1d', 'since'),
    until_ms = options.at(given['until'], 'until'), repo = contents.open_to_read(given), locked_ms = {},
  }
end

---@param given repository.Given
return function(given)
  local search = parse(given)
  local repo, stretches = search.repo, {}
  local base = catalog.last(repo.backups, function(backup) return not backup.problem and backup.time_ms <= search.since_ms end)
  for _, stretch in ipairs(archive.stretches(repo.backups, archive.outline(repo, base and u64(base.stamp), search.until_ms))) do
    if stretch.files[1] and stretch.to_ms >= search.since_ms and stretch.from_ms <= search.until_ms then
      table.insert(stretches, stretch)
    end
  end
  if not stretches[1] then
    cli.fail(cli.NO, '%s has no changes of that time: %s', repo.place.name,
      archive.exists(repo) and '`flotilla backup list` shows which it has' or '`flotilla backup follow` adds them')
  end
  cli.stream_rows({ coding = cli.coding() }, function()
    for _, stretch in ipairs(stretches) do
      if search.left >= 0 then search_stretch(search, stretch) end
    end
  end)
  if not search.has_namespace then cli.fail(cli.NO, 'there was no namespace "%s" in that time', search.namespace) end
  if search.left < 0 then return cli.warn 'more follow: raise --limit, or give a later --since' end
  for _, stretch in ipairs(stretches) do
    cli.warn('searched "%s" from %s to %s', search.namespace, native.print_time(math.max(stretch.from_ms, search.since_ms)),
      native.print_time(math.min(stretch.to_ms, search.until_ms)))
  end
  if not search.has_found then cli.warn 'found no change; the last seconds may not be in the repository yet' end
end
