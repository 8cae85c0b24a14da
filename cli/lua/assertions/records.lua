-- What the commands on assertions share. Ids and authors are hexadecimal here, and bytes for the client.

local cli = require 'cli'
local client = require 'client'

local records = {}

---@class cli.Assertion  as in JSON
---@field id string
---@field subject string
---@field predicate string
---@field object string
---@field author string
---@field valid_from_ms number?
---@field supersedes string[]?
---@field stamp any
---@field shard integer?

---@param given { namespace: string? }
---@return any db
function records.open(given) return client.open(given.namespace or 'assertions') end

--- Decodes a record and checks its signature: nodes are not trusted.
---@param found { record: string, stamp: any, shard: integer? }
---@param if_supersedes boolean?  saves the time for a record that supersedes nothing, and returns nil
---@return cli.Assertion?  nil: it is not what its author has signed
function records.verified(found, if_supersedes)
  local a = cli.primitive('read_assertion', { record = found.record, if_supersedes = if_supersedes })
  if a then a.stamp, a.shard = found.stamp, found.shard end
  return a
end

---@param text string
function records.check_id(text)
  if #text == 66 and text:find '^01[0-9a-f]*$' then return end
  local one_line = text:gsub('%c', { ['\n'] = '\\n', ['\r'] = '\\r', ['\t'] = '\\t' })
  cli.usage('"%s" is not a valid id: expected 66 hexadecimal digits that begin with 01', one_line)
end

return records
