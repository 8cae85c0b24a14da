-- flotilla assert verify: finds the assertions in a file, and prints a verdict for each.

local cli = require 'cli'

local INPUT_BYTES_MAX = 256 * 1024 * 1024
local PAGE_HEAD = '{"assertions":[' -- how a response to GET /assertions begins
local PAGE_MEMBERS = { assertions = true, more = true, next = true, shards = true, missing = true }
local DEPTH_CHANGES = { ['{'] = 1, ['['] = 1, ['}'] = -1, [']'] = -1 }

local verify = {}

---@class cli.Checked  a JSON document
---@field problem string?  why it could not be parsed
---@field is_too_long boolean?
---@field verdict table  on the whole document as one assertion
---@field verdicts table[]?  on the elements, if it is a list or has the list `assertions`
---@field members string[]?  with `verdicts`: the names in the document

---@param text string
---@return cli.Checked
local function check(text) return cli.primitive('verify_json', { text = text }) end

--- Returns the verdicts of a list or a response. A document with an unknown member is no response. Otherwise a forger could
--- add `"assertions": []` to an assertion, and only that empty list would be verified.
---@param document cli.Checked
---@return table[]?
local function listed(document)
  for _, name in ipairs(document.members or {}) do
    if not PAGE_MEMBERS[name] then return nil end
  end
  return document.verdicts
end

--- Returns the position of the "," or "]" that ends the element of a list.
---@param text string
---@param from integer
---@return integer?
local function end_of_element(text, from)
  local depth, is_quoted = 0, false
  while true do
    local at, c = text:match(is_quoted and '^[^"\\]*()(.)' or '^[^][{}",]*()(.)', from)
    if not at or depth == 0 and (c == ',' or c == ']') then return at end
    if c == '"' then is_quoted = not is_quoted end
    depth, from = math.max(depth + (DEPTH_CHANGES[c] or 0), 0), at + (c == '\\' and 2 or 1)
  end
end

--- Checks a list or a response that is too long for the parser: first each element, then what surrounds them.
---@param text string
---@param head string  its beginning, with the list's "["
---@param report fun(verdicts: table[])
local function check_in_parts(text, head, report)
  local at, number = #head, 0
  repeat
    local ends = end_of_element(text, at + 1)
    if not ends then return cli.fail(cli.NO, 'the list has no end after element %d: it is cut off', number) end
    local element = check(text:sub(at + 1, ends - 1))
    if element.problem then cli.fail(cli.NO, 'element %d of the list: %s', number, element.problem) end
    report { element.verdict }
    at, number = ends, number + 1
  until text:sub(at, at) == ']'
  if not listed(check(head .. text:sub(at))) then cli.fail(cli.NO, 'text follows after the end of the list') end
end

---@param text string
---@param report fun(verdicts: table[])
local function check_lines(text, report)
  local number = 0
  for line in text:gmatch '([^\n]*)\n?' do
    number = number + 1
    if line:sub(-1) == '\r' then line = line:sub(1, -2) end
    if line:find '[^ \t]' then
      local document = check(line)
      if document.problem then cli.fail(cli.NO, 'line %d: %s', number, document.problem) end
      report(listed(document) or { document.verdict })
    end
  end
end

--- Checks a single JSON document, or one on each line.
---@param text string
---@param report fun(verdicts: table[])
local function check_text(text, report)
  local whole = check(text)
  if not whole.problem then return report(listed(whole) or { whole.verdict }) end
  if whole.is_too_long and text:sub(1, 1) == '[' then return check_in_parts(text, '[', report) end
  if (text:find('\n', 1, true) or #text) < #text then return check_lines(text, report) end
  if whole.is_too_long and text:sub(1, #PAGE_HEAD) == PAGE_HEAD then return check_in_parts(text, PAGE_HEAD, report) end
  cli.fail(cli.NO, '%s', whole.problem)
end

---@param words string[]
function verify.run(_, words)
  local text = cli.primitive('read_file', { file = words[1], max = INPUT_BYTES_MAX, is_text = true })
  local all, bad = 0, 0
  cli.stream_rows({ cut = 80, columns = 'id verdict subject reason' }, function()
    if type(text) == 'table' then return cli.fail(cli.NO, '%s', text.problem) end
    check_text(text, function(verdicts)
      for _, row in ipairs(verdicts) do all, bad = all + 1, bad + (row.verdict == 'good' and 0 or 1) end
      cli.add_rows(verdicts)
    end)
  end)
  if bad > 0 then cli.fail(cli.NO, '%d of %d assertions failed verification', bad, all) end
end

return verify
