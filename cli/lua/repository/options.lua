-- The values of the options of the commands for repositories.

local cli = require 'cli'
local native = require 'repository.native'

local options = {}

-- With the parts of 16 MiB that rclone uploads, the largest file stays below S3's limit of 10,000 parts.
local FILE_BYTES_MIN, FILE_BYTES_MAX = 2 ^ 16, 2 ^ 37

---@alias repository.Given table<string, string>  `repository`, and the options by their names

---@param name string
---@param text string
---@param unit 'ns'|'bytes'
---@return number
local function amount(name, text, unit)
  local n, problem = native.try('parse_amount', text, unit)
  return n or cli.usage('--%s: %s', name, problem)
end

---@param name string
---@param text string
---@return integer
local function ms_of(name, text) return math.floor(amount(name, text, 'ns') / 1e6) end

--- A date stands for the end of that day, and in --since for its beginning.
---@param text string?  --at, unless it is the name of a backup
---@param name string?  of the option, if it is another
---@return number ms
function options.at(text, name)
  if not text or text == 'now' then return math.huge end
  if text:find '^%-' then return native.describe_process().now_ms - ms_of(name or 'at', text:sub(2)) end
  local time_of_day = name == 'since' and 'T00:00:00' or 'T23:59:59.999'
  local ms, problem = native.try('parse_time', options.is_date(text) and text .. time_of_day or text)
  if problem then cli.usage('--%s: %s', name or 'at', problem) end
  if not ms then
    cli.usage('--%s must be a time like 2026-01-02T03:04:05Z, a date, %s; not "%s"', name or 'at',
      name and 'or an age like -2d' or 'an age like -2d, or the name of a backup', text)
  end
  return assert(ms)
end

---@param text string?
---@return boolean
function options.is_date(text) return (text or ''):find '^%d+%-%d+%-%d+$' ~= nil end

---@param text string?
---@return boolean
function options.is_backup(text) return (text or ''):find '^%d+%-%d+T%d+Z%-' ~= nil end

---@param given repository.Given
---@param name string
---@param default string
---@return integer ms
function options.duration(given, name, default) return ms_of(name, given[name] or default) end

---@class repository.RunOptions
---@field keep repository.Retention
---@field full_every_ms number
---@field alert_after_ms number
---@field file_bytes number
---@field is_full boolean
---@field is_new_cluster boolean

---@param given repository.Given
---@return repository.RunOptions
function options.of_run(given)
  local keep = { ms = given.keep and ms_of('keep', given.keep) }
  for _, unit in ipairs { 'daily', 'weekly', 'monthly' } do
    local text = given['keep-' .. unit]
    keep[unit] = text and (tonumber(text:match '^[1-9]%d*$' or '') or cli.usage('--keep-%s must be 1 or more, not "%s"', unit, text))
  end
  if keep.ms == 0 then cli.usage '--keep must be more than 0; without it, all backups stay' end
  local file_bytes = amount('file-size', given['file-size'] or '1GiB', 'bytes')
  if file_bytes < FILE_BYTES_MIN or file_bytes > FILE_BYTES_MAX then cli.usage '--file-size must be from 64KiB to 128GiB' end
  return {
    keep = keep, file_bytes = file_bytes, is_full = given.full ~= nil, is_new_cluster = given['new-cluster'] ~= nil,
    full_every_ms = ms_of('full-every', given['full-every'] or '7d'), alert_after_ms = ms_of('alert-after', given['alert-after'] or '36h'),
  }
end

return options
