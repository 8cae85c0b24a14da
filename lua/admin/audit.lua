-- Verbs that read the audit log.

local PAGE = 500 -- records that `audit list` fetches at once, because the size of a response is limited

--- Runs `audit list`. After an error it still shows the pages that it has.
---@param cli kv.Cli
---@param given table
local function list(cli, given)
  local left = tonumber(given.limit) or cli.default_limit() == '0' and math.huge or 20
  local before, all = given.before and cli.number('--before', given.before), nil
  local code = cli.attempt(function()
    repeat
      local page = cli.call('audit.list', { limit = math.min(left, PAGE), before = before })
      all = all or {}
      for _, record in ipairs(page) do all[#all + 1] = record end
      left, before = left - PAGE, page[PAGE] and page[PAGE].number
    until left <= 0 or not before or before == 1 -- records are numbered from 1
  end)
  if all then cli.show_answer('audit.list', all) end
  return code
end

---@type kv.Verb[]
return {
  {
    name = 'audit.list', doc = 'Administrative commands, the newest first.', example = 'audit.list limit=50',
    args = {
      { name = 'limit', type = 'integer', default = 20, min = 1, max = 10000, doc = 'how many' },
      { name = 'before', type = 'u64', doc = 'only records below this number (the last one on the previous page)' },
    },
    command = {
      summary = 'show who has run which administrative commands', columns = 'time who from what result', run = list,
      detail = 'The newest comes first. Refused commands are there too.\n',
      options = {
        { name = 'limit', argument = 'N', doc = 'show at most N (default: 20 in a table on a terminal, else all)' },
        { name = 'before', argument = 'NUMBER', doc = 'only records with a lower number, which -o json shows' },
      },
      examples = { 'flotilla audit list --limit 50', 'flotilla audit list -o json   # with the hash of each record' },
    },
  },
  {
    name = 'audit.verify', doc = 'Checks that the audit log has not been altered.',
    command = {
      summary = 'check that no record of the audit log was changed or removed', is_check = true,
      detail = [[
Exits with 1 if a record does not match the previous one. `hash` covers the whole log: save it elsewhere, and you
can find it in `audit list -o json` later, unless the log was rewritten.
]],
    },
  },
}
