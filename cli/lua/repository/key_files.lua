-- The two key files of a repository. Each line has a name and 32 bytes in hex.
--
--   restore.key   private ──> recipient, signing
--   backup.key    recipient, signing, checksums

local cli = require 'cli'
local hex = require 'repository.hex'
local native = require 'repository.native'

local key_files = {}

---@class repository.Keys
---@field secret string?     decrypts the backups
---@field recipient string   its public key
---@field seed string        signs the manifests
---@field checksums string?  without it, a backup is full

---@param private string
---@return string secret, string recipient, string signing
local function derive(private)
  local secret = native.hash('encryption', private)
  return secret, native.recipient(secret), native.hash('signing', private)
end

---@param path string
---@param text string
---@return table<string, string>
local function parse(path, text)
  local lines = {}
  for name, digits in ('\n' .. text):gmatch '\n(%l+) (%x+)' do lines[name] = #digits == 64 and hex.decode(digits) or nil end
  if lines.private then lines.secret, lines.recipient, lines.signing = derive(lines.private) end
  if not (lines.recipient and lines.signing) then
    cli.fail(cli.NO, '%s is no key of a repository: use the backup.key or restore.key of `flotilla backup init`', path)
  end
  return lines
end

---@param path string?  --key
---@return repository.Keys
function key_files.read(path)
  path = path or native.get_variable 'FLOTILLA_BACKUP_KEY' or ''
  if path == '' then cli.usage 'a repository needs its key file: give --key FILE' end
  if path:find(('%x'):rep(64)) and not path:find '/' then cli.usage '--key takes the name of the key file, not its content' end
  local text = native.read_small(path)
  if not text then cli.usage('there is no key file %s', path) end
  local lines = parse(path, text or '')
  -- With a damaged recipient, nobody could read the new backups. It is part of the seed, so such a key counts as a wrong one.
  local seed = native.hash(lines.recipient, lines.signing)
  return { secret = lines.secret, recipient = lines.recipient, seed = seed, checksums = lines.checksums }
end

---@param path string
function key_files.write_restore_key(path)
  native.write_secret(path, '# Flotilla: only this key can read the backups. Keep copies away from the cluster.\n'
    .. ('private %s\n'):format(hex.encode(native.random_key())))
end

---@param path string
---@param restore_path string
function key_files.write_backup_key(path, restore_path)
  local lines = parse(restore_path, native.read_small(restore_path) or '')
  native.write_secret(path, ('# Flotilla: this secret makes backups, and cannot read them.\nrecipient %s\nsigning %s\nchecksums %s\n')
    :format(hex.encode(lines.recipient), hex.encode(lines.signing), hex.encode(native.random_key())))
end

return key_files
