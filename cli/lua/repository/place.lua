-- Where the files of a repository are: in a folder, or in S3. Only a listing shows that a file is absent. A request that
-- fails, or brings too little, shows nothing.

local cli = require 'cli'
local native = require 'repository.native'
local rclone = require 'repository.rclone'

---@class repository.File
---@field name string
---@field bytes number
---@field ms number  when it was written, by the clock of the storage

---@alias repository.Files table<string, repository.File>  by name
---@alias repository.Listing string  NAME/BYTES/MS/ for each file, sorted. Tables would need ten times the memory

---@class repository.Place
---@field name string    for people
---@field prefix string  of the paths for cli/repository/transfer.h
---@field is_s3 boolean
local place = {}

local SMALL_BYTES = 4096 -- as in native.read_small()
local ATTEMPTS = 3       -- rclone itself does not repeat a refused request
local PARALLEL_READS = 8
local LISTED_ALONE = 4   -- folders; for more, one rclone process is worth listing their parent again

---@param text string  a folder, or s3://BUCKET/PATH
---@return repository.Place
function place.open(text)
  local name = text:gsub('(.)/+$', '%1')
  local path = name:match '^s3://(%w[^:@?]*)$'
  if not path and (text == '' or text:find '://' or text:find '^:?[sS]3:') then -- not printed: it may have a password
    cli.usage 'a repository is a folder or s3://BUCKET/PATH; the server and the credentials are set by AWS_ variables'
  end
  local timeout = native.get_variable 'FLOTILLA_REPOSITORY_TIMEOUT'
  if timeout and (native.try('parse_amount', timeout, 'ns') or 0) < 1e9 then
    cli.usage('FLOTILLA_REPOSITORY_TIMEOUT must be a duration of 1s or more, not "%s"', timeout)
  end
  if path then rclone.configure() end
  local prefix = (path and ':s3:' .. path or name:gsub('^:', './:')) .. '/'
  return setmetatable({ name = name, prefix = prefix, is_s3 = path ~= nil }, { __index = place })
end

---@param folder string  its path from this place
---@return repository.Place
function place:within(folder)
  return setmetatable({ name = self.name .. '/' .. folder, prefix = self.prefix .. folder .. '/', is_s3 = self.is_s3 }, { __index = place })
end

--- Returns true if a request has ended at the time limit of cli/repository/transfer.c.
---@param code string?  of its problem
---@return boolean
function place.has_hung(code) return code == 'DEADLINE_EXCEEDED' end

--- Returns the results of f(...). In S3, a call that fails at once is repeated.
---@param f function
---@return any result
---@return string? problem
---@return string? code
function place:persist(f, ...)
  local result, problem, code
  for _ = 1, self.is_s3 and ATTEMPTS or 1 do
    result, problem, code = f(...)
    if not problem or place.has_hung(code) then break end
  end
  return result, problem, code
end

---@return repository.Listing?
---@return string? problem
---@return string? code
function place:try_listing()
  if self.is_s3 then return self:persist(rclone.list, self.prefix) end
  local listing, problem, code = native.try('list_folder', self.prefix)
  return listing, problem, code
end

---@return repository.Listing
function place:listing()
  local listing, problem = self:try_listing()
  if problem and self.is_s3 then
    problem = ('could not use %s: %s\ncheck that the bucket exists, the credentials, and AWS_ENDPOINT_URL'):format(self.name, problem)
  end
  return listing or cli.fail(native.FAILED, '%s', problem) or ''
end

--- Returns the listings of folders in this one.
---@param names string[]  letters, digits and hyphens
---@return table<string, repository.Listing>
function place:listings(names)
  if self.is_s3 and #names > LISTED_ALONE then
    local listings, problem = self:persist(rclone.list_each, self.prefix, names)
    return listings or cli.fail(native.FAILED, 'could not list %s: %s', self.name, problem) or {}
  end
  local listings = {}
  for _, name in ipairs(names) do listings[name] = self:within(name):listing() end
  return listings
end

---@param listing repository.Listing
---@return fun(): string, string, string  an iterator over NAME, BYTES and MS
function place.entries(listing) return listing:gmatch '([^/]*)/([^/]*)/([^/]*)/' end

---@param listing repository.Listing
---@return repository.Files
local function files_of(listing)
  local files = {}
  for name, bytes, ms in place.entries(listing) do files[name] = { name = name, bytes = tonumber(bytes), ms = tonumber(ms) } end
  return files
end

---@return repository.Files?
---@return string? problem
---@return string? code
function place:try_list()
  local listing, problem, code = self:try_listing()
  return listing and files_of(listing), problem, code
end

---@return repository.Files
function place:list() return files_of(self:listing()) end

--- Returns the names of the folders. Those of local files may be among them.
---@return string[]
function place:list_folders()
  local names = {}
  if not self.is_s3 then
    for name in place.entries(self:listing()) do names[#names + 1] = name end
    return names
  end
  local output, problem = self:persist(rclone.run, self.prefix, {}, 'lsf', '--dirs-only')
  if problem then cli.fail(native.FAILED, 'could not list %s: %s', self.name, problem) end
  for name in output:gmatch '([^\n]+)/\n' do names[#names + 1] = name end
  return names
end

--- Returns the contents of files, joined in any order.
---@param files { name: string, bytes: number }[]  at least one
---@param bytes_max number?  of each; default: they are small
---@param ... string  options for rclone
---@return string
---@return string? problem  some of them are left out, or are not whole
---@return string? code
function place:read(files, bytes_max, ...)
  local names, texts, bytes, problem, code = {}, {}, 0, nil, nil
  bytes_max = bytes_max or SMALL_BYTES
  for i, file in ipairs(files) do names[i], bytes = file.name, bytes + math.min(file.bytes, bytes_max) end
  if self.is_s3 then
    texts[1], problem, code = rclone.run(self.prefix, names, 'cat', '--head=' .. bytes_max, ...)
  else
    for i, name in ipairs(names) do
      local text, its_problem, its_code = native.try('read_small', self.prefix .. name, math.min(files[i].bytes + 1, bytes_max))
      texts[i] = text or ''
      if its_problem then problem, code = its_problem, its_code end
    end
  end
  local text = table.concat(texts)
  return text, problem or #text ~= bytes and 'the storage has not returned what it lists' or nil, code
end

--- The same for one file. In S3, that needs no listing of its folder, except to find an earlier version.
---@param name string
---@param bytes number
---@return string
---@return string? problem
---@return string? code
function place:read_one(name, bytes)
  local needs_listing = not self.is_s3 or native.get_variable 'RCLONE_S3_VERSION_AT'
  return self:read({ { name = name, bytes = bytes } }, bytes + 1, '--no-traverse=' .. tostring(not needs_listing))
end

--- Returns how many reads may run at a time. Each rclone process would apply the user's limits only to itself.
---@return integer
function place:parallel_reads()
  return self.is_s3 and (native.get_variable 'RCLONE_BWLIMIT' or native.get_variable 'RCLONE_TPSLIMIT') and 1 or PARALLEL_READS
end

--- Writes a small file that does not exist yet.
---@param name string
---@param text string
---@return string? problem  then the file may or may not exist
function place:try_put(name, text)
  local _, problem, code = self:persist(native.try, 'put', self.prefix .. name, text)
  -- If only an answer was lost, credentials that cannot overwrite refuse the repetition.
  local file = problem and self.is_s3 and not place.has_hung(code) and (self:try_list() or {})[name]
  return not (file and file.bytes == #text) and problem or nil
end

---@param name string
---@param text string
function place:put(name, text)
  local problem = self:try_put(name, text)
  if problem then cli.fail(native.FAILED, '%s\ncheck that %s has free space, and may be written', problem, self.name) end
end

--- Deletes files, in any order. Missing ones are allowed.
---@param names string[]
---@return string? problem  then any of them may be left
---@return string? code
function place:try_remove(names)
  if self.is_s3 and names[1] then return select(2, self:persist(rclone.run, self.prefix, names, 'delete')) end
  for i, name in ipairs(names) do
    local _, problem, code = native.try('remove_file', self.prefix .. name, --[[ is_lazy ]] i < #names)
    if problem then return problem, code end
  end
end

return place
