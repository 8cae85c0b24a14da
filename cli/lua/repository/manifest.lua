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

---@class repository.Manifest  release 0.5 neither writes nor reads the fields from `live_rows` on
---@field name string
---@field parent string?           the name of the previous backup; nil: it is full
---@field ms number                of its stamp
---@field stamp string
---@field id string
---@field cluster string
---@field rows integer             in its own files
---@field data repository.Stream
---@field sums repository.Stream?
---@field live_rows integer?       that a restore brings back
---@field marks string[]?          of its cluster
---@field clocks number[]?         its moment for the cluster, the run and the storage
---@field part_bytes number?
---@field parts string[]?          the first bytes of their digests
---@field scrub repository.Scrub?
---@field holds number[]?          the number and `held_ms` of each held backup
---@field unconfirmed_regions integer?  whose rows no second replica has confirmed
---@field undone string[]?         the first stamps of chains whose last stamps a rollback has given out again, the latest first
---@field forgotten string?        the stamp of an earlier backup or change file that the cluster had no record of, as after a rollback
---@field receipt string?          the id of the repository's record, in which the cluster has noted this backup; or receipts.NONE
---@field lacks integer[]?         the ids of the namespaces that were being restored, and so are left out; 0: too many to list
---@field incomplete integer?      1: it is known to lack something, so it takes the place of no older backup

---@param list any[]
---@param convert function
---@return any[]
local function map(list, convert)
  local converted = {}
  for i, item in ipairs(list) do converted[i] = convert(item) end
  return converted
end

---@param n number
---@return string
local function digits(n) return ('%.0f'):format(n) end

-- A value is a list of words with commas between them. Each kind has a function that makes the list, and one that reads it.
local TEXT = { function(text) return { tostring(text) } end, function(words) return words[1] end }
local NUMBER = { function(n) return { digits(n) } end, function(words) return tonumber(words[1]) end }
local TEXTS = { function(texts) return texts end, function(words) return words end }
local NUMBERS = { function(numbers) return map(numbers, digits) end, function(words) return map(words, tonumber) end }
local DIGESTS = { function(digests) return map(digests, hex.encode) end, function(words) return map(words, hex.decode) end }
local STREAM = {
  function(s) return { digits(s.bytes), digits(s.file_bytes), hex.encode(s.digest), hex.encode(s.key) } end,
  function(w)
    local bytes, file_bytes = tonumber(w[1]), tonumber(w[2] or '')
    return w[4] and bytes and (file_bytes or 0) >= 1
      and { bytes = bytes, file_bytes = file_bytes, digest = hex.decode(w[3]), key = hex.decode(w[4]) } or nil
  end,
}
local SCRUB = {
  function(s) return map({ s.checked_ms, s.round_ms, s.done }, digits) end,
  function(w) return w[3] and { checked_ms = tonumber(w[1]), round_ms = tonumber(w[2]), done = tonumber(w[3]) } end,
}
local ORDER = 'name parent ms stamp id cluster rows data sums live_rows marks clocks part_bytes parts scrub holds unconfirmed_regions'
  .. ' undone forgotten receipt lacks incomplete'
local KINDS = {
  ms = NUMBER, rows = NUMBER, data = STREAM, sums = STREAM, live_rows = NUMBER, marks = TEXTS, clocks = NUMBERS, part_bytes = NUMBER,
  parts = DIGESTS, scrub = SCRUB, flotilla_repository = NUMBER, name = TEXT, parent = TEXT, stamp = TEXT, id = TEXT, cluster = TEXT,
  holds = NUMBERS, unconfirmed_regions = NUMBER, undone = TEXTS, forgotten = TEXT, receipt = TEXT, lacks = NUMBERS,
  incomplete = NUMBER,
}

--- The line has a newline on both sides, so that a damaged file does not spoil the one that is read after it.
---@param backup repository.Manifest|{ name: string }
---@param seed string
---@return string
function manifest.encode(backup, seed)
  local words = { 'flotilla_repository=' .. FORMAT }
  for field in ORDER:gmatch '%S+' do
    words[#words + 1] = backup[field] and field .. '=' .. table.concat(KINDS[field][1](backup[field]), ',') or nil
  end
  local text = table.concat(words, ' ')
  assert(#text < 3900, 'a manifest is read up to 4 KiB')
  return ('\n%s %s\n'):format(hex.encode(native.sign(text, seed)), text)
end

--- Returns the manifests among these lines that have a good signature.
---@param lines string
---@param seed string
---@return table<string, repository.Manifest>  by name
function manifest.decode_all(lines, seed)
  local all = {}
  for signature, text in lines:gmatch '\n(%x+) ([^\n]*)' do
    if native.is_signed(text, seed, hex.decode(signature)) then
      local m = {}
      for field, value in text:gmatch '([^ =]+)=([^ ]+)' do
        local words = {}
        for word in value:gmatch '[^,]+' do words[#words + 1] = word end
        m[field] = KINDS[field] and KINDS[field][2](words)
      end
      if m.flotilla_repository ~= FORMAT then
        cli.fail(native.FAILED, 'the repository has format %s: use a newer version of flotilla', m.flotilla_repository or '?')
      end
      all[m.name] = m
    end
  end
  return all
end

return manifest
