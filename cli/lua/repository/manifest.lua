-- A manifest is one signed line: the signature, then words of the form name=value (docs/internals/backup.md).

local cli = require 'cli'
local hex = require 'repository.hex'
local native = require 'repository.native'

local manifest = {}

local FORMAT = 1

---@class repository.Stream  as in cli/repository/sealed.h
---@field bytes integer
---@field file_bytes integer
---@field digest string
---@field key string

---@param stream repository.Stream
---@return string
local function stream_text(stream)
  return ('%.0f,%.0f,%s,%s'):format(stream.bytes, stream.file_bytes, hex.encode(stream.digest), hex.encode(stream.key))
end

---@param text string?
---@return repository.Stream?
local function stream_of(text)
  local bytes, file_bytes, digest, key = (text or ''):match '^(%d+),([1-9]%d*),(%x+),(%x+)$'
  return bytes and { bytes = tonumber(bytes), file_bytes = tonumber(file_bytes), digest = hex.decode(digest), key = hex.decode(key) }
end

--- The line has a newline on both sides, so that a damaged file does not spoil the one that is read after it.
---@param backup repository.Backup|{ name: string }
---@param seed string
---@return string
function manifest.encode(backup, seed)
  local words = { 'flotilla_repository=' .. FORMAT }
  for field in ('name parent ms stamp id cluster rows data sums'):gmatch '%S+' do
    local value = backup[field]
    words[#words + 1] = value and field .. '=' .. (type(value) == 'table' and stream_text(value) or tostring(value))
  end
  local text = table.concat(words, ' ')
  return ('\n%s %s\n'):format(hex.encode(native.sign(text, seed)), text)
end

--- Returns the manifests among these lines that have a good signature.
---@param lines string
---@param seed string
---@return table<string, repository.Backup>  by name
function manifest.decode_all(lines, seed)
  local all = {}
  for signature, text in lines:gmatch '\n(%x+) ([^\n]*)' do
    if native.is_signed(text, seed, hex.decode(signature)) then
      local m = {}
      for field, value in text:gmatch '(%S-)=(%S+)' do m[field] = value end
      if tonumber(m.flotilla_repository) ~= FORMAT then
        cli.fail(native.FAILED, 'the repository has format %s: use a newer version of flotilla', m.flotilla_repository)
      end
      for field, convert in pairs { ms = tonumber, rows = tonumber, data = stream_of, sums = stream_of } do m[field] = convert(m[field]) end
      all[m.name] = m
    end
  end
  return all
end

return manifest
