-- Where the files of a repository are: in a folder, or in S3 through rclone.

local cli = require 'cli'
local native = require 'repository.native'

---@class repository.File
---@field name string
---@field bytes number
---@field ms number  when it was written, by the clock of the storage

---@class repository.Place
---@field name string    for people
---@field prefix string  of the paths for cli/repository/transfer.h
---@field is_s3 boolean
local place = {}

--- Gives rclone its options as variables, so that no secret is on a command line. The user's own RCLONE_ variables win.
local function configure_rclone()
  local get = native.get_variable
  local endpoint = get 'AWS_ENDPOINT_URL_S3' or get 'AWS_ENDPOINT_URL' or get 'RCLONE_S3_ENDPOINT'
  for name, text in pairs {
    S3_PROVIDER = endpoint and 'Other' or 'AWS', S3_ENDPOINT = endpoint, S3_REGION = get 'AWS_REGION' or get 'AWS_DEFAULT_REGION',
    S3_ACCESS_KEY_ID = get 'AWS_ACCESS_KEY_ID', S3_SECRET_ACCESS_KEY = get 'AWS_SECRET_ACCESS_KEY',
    S3_SESSION_TOKEN = get 'AWS_SESSION_TOKEN', CA_CERT = get 'AWS_CA_BUNDLE', S3_NO_CHECK_BUCKET = 'true', S3_CHUNK_SIZE = '16Mi',
    CONFIG = '/dev/null', CONTIMEOUT = '15s', TIMEOUT = '1m', RETRIES = '1', LOW_LEVEL_RETRIES = '8', -- the pauses double
  } do
    if not get('RCLONE_' .. name) then native.set_variable('RCLONE_' .. name, text) end
  end
  native.set_variable('AWS_CA_BUNDLE', '') -- rclone 1.60 takes it only as CA_CERT
  native.set_variable('TZ', 'UTC') -- for the times in listings
  if not (get 'RCLONE_S3_ACCESS_KEY_ID' and get 'RCLONE_S3_SECRET_ACCESS_KEY') and not get 'RCLONE_S3_ENV_AUTH' then
    cli.usage 'S3 needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or RCLONE_S3_ENV_AUTH=true for a role or profile'
  end
end

---@param text string  a folder, or s3://BUCKET/PATH
---@return repository.Place
function place.open(text)
  local name = text:gsub('(.)/+$', '%1')
  local path = name:match '^s3://(%w[^:@?]*)$'
  if not path and (text == '' or text:find '://' or text:find '^:?[sS]3:') then -- not printed: it may have a password
    cli.usage 'a repository is a folder or s3://BUCKET/PATH; the server and the credentials are set by AWS_ variables'
  end
  if path then configure_rclone() end
  local prefix = (path and ':s3:' .. path or name:gsub('^:', './:')) .. '/'
  return setmetatable({ name = name, prefix = prefix, is_s3 = path ~= nil }, { __index = place })
end

--- Runs a command of rclone on the whole place.
---@param input string
---@param command string
---@return string
function place:rclone(input, command, ...)
  local output, problem = native.try('rclone', input, 'rclone', command, self.prefix, '--max-depth=1', '--low-level-retries=3', ...)
  return output or cli.fail(native.FAILED, 'could not use %s: %s\ncheck that the bucket exists, the credentials, and AWS_ENDPOINT_URL',
    self.name, problem)
end

---@return table<string, repository.File>  by name
function place:list()
  local files = {}
  if not self.is_s3 then
    for _, file in ipairs(native.list_folder(self.prefix)) do files[file.name] = file end
    return files
  end
  local lines = self:rclone('', 'lsf', '--files-only', '--format=tsp', '--use-server-modtime')
  for day, time, bytes, name in lines:gmatch '(%S+) ([%d:]+);(%d+);([^\n]*)\n' do
    files[name] = { name = name, bytes = tonumber(bytes), ms = native.parse_time(day .. 'T' .. time .. 'Z') or 0 }
  end
  return files
end

--- Returns the contents of small files, joined in any order. Missing ones are left out.
---@param names string[]
---@return string
function place:read(names)
  if self.is_s3 and names[1] then return self:rclone(table.concat(names, '\n'), 'cat', '--files-from-raw=-', '--head=4096') end
  local texts = {}
  for i, name in ipairs(names) do texts[i] = native.read_small(self.prefix .. name) or '' end
  return table.concat(texts)
end

--- Deletes files, in any order. Missing ones are allowed.
---@param names string[]
---@param ... string  options of rclone
function place:remove(names, ...)
  if self.is_s3 and names[1] then
    self:rclone(table.concat(names, '\n'), 'delete', '--files-from-raw=-', ...)
  else
    for _, name in ipairs(names) do native.remove_file(self.prefix .. name) end
  end
end

return place
