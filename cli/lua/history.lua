-- What the commands that change the policy, and those that change an app, have in common.

local cli = require 'cli'
local revisions = require 'lib.revisions'

local history = { POLL_MS = 200, POLLS = 75 }

local BYTES_MAX = 512 * 1024 -- PD_REVISION_BYTES_MAX

---@class kv.Subject the policy, or an app
---@field noun 'policy'|'app'  the first word of its verbs
---@field namespace? string
---@field read fun(dir: string): table[]  returns the files of a folder
---@field in_force fun(): kv.Revision
---@field wait_for_regions? fun(number: integer): boolean  true: all regions have the revision

---@class kv.Spread ids of nodes, by what they know of a revision
---@field loaded any[]
---@field behind any[]
---@field down any[]
---@field regions_have_it? boolean

--- Waits until all running nodes have a revision.
---@param subject kv.Subject
---@param number integer
---@return kv.Spread
function history.wait_for_nodes(subject, number)
  local nodes
  local regions_have_it = subject.wait_for_regions and subject.wait_for_regions(number)
  for _ = 1, history.POLLS do
    nodes = { loaded = {}, behind = {}, down = {} }
    for _, node in ipairs(cli.ask(subject.noun .. '.nodes', { namespace = subject.namespace }) or {}) do
      local state = node.revision >= number and 'loaded' or node.is_up and 'behind' or 'down'
      table.insert(nodes[state], node.id)
    end
    if nodes.loaded[1] and not nodes.behind[1] then break end
    cli.sleep(history.POLL_MS, ('Revision %d is saved; %d nodes have loaded it'):format(number, #nodes.loaded))
  end
  nodes.regions_have_it = regions_have_it
  return nodes
end

--- Makes a new revision, and reports which nodes run it.
---@param subject kv.Subject
---@param verb string
---@param arguments table
---@param saved fun(answer: table)?  is called once the cluster has accepted the change
---@return integer number, kv.Spread
function history.commit(subject, verb, arguments, saved)
  local answer = cli.call(verb, arguments)
  local number = answer.revision
  if saved then saved(answer) end
  local result, change = history.wait_for_nodes(subject, number), ''
  for _, row in ipairs(cli.ask(subject.noun .. '.history', { namespace = subject.namespace }) or {}) do
    change = row.revision == number and ': ' .. row.change or change
  end
  if cli.format == 'table' then
    cli.print(('Revision %d is in force on %d node%s%s\n'):format(number, #result.loaded, #result.loaded == 1 and '' or 's', change))
  else
    cli.show { revision = number, loaded = result.loaded, behind = result.behind, down = result.down, too_old = {} } -- a released field
  end
  for _, id in ipairs(result.down) do cli.warn('node %s is down, and loads it when it is back', id) end
  return number, result
end

---@param subject kv.Subject
---@param dir string
---@param advice string  for a folder that is too large
---@return table[]
function history.read_pushable(subject, dir, advice)
  local files, bytes = subject.read(dir), 0
  for _, file in ipairs(files) do bytes = bytes + #file.name + #file.text end
  if bytes > BYTES_MAX then
    cli.fail(cli.NO, '%s has %s of scripts, and a pushed %s may have %d KiB: %s',
      dir, cli.size(bytes), subject.noun, BYTES_MAX / 1024, advice)
  end
  return files
end

--- Lists the files that a push changes. If `may_skip` and there are none, says so and returns false.
---@param old kv.Revision
---@param new kv.Revision
---@param may_skip boolean?
---@return boolean
function history.announce(old, new, may_skip)
  local differences = revisions.compare(old, new)
  for _, d in ipairs(differences) do cli.note(('%-8s %s\n'):format(d.change, d.file)) end
  if differences[1] or not may_skip then return true end
  if cli.format == 'table' then
    cli.print(('Nothing to push: revision %d has these files\n'):format(old.revision))
  else
    cli.show { revision = old.revision, is_unchanged = true }
  end
  return false
end

--- Ends the command unless the user answers yes.
---@param question string
---@param refusal string
function history.ask(question, refusal)
  cli.note(question .. ' [y/N] ')
  local answer = cli.read_line():lower()
  if answer ~= 'y' and answer ~= 'yes' then cli.fail(cli.NO, refusal) end
end

--- Returns the old and the new side of a diff.
---@param subject kv.Subject
---@param words string[]  numbers of revisions, or folders
---@return kv.Revision, kv.Revision
function history.sides(subject, words)
  local function get(number) return cli.call(subject.noun .. '.revision', { namespace = subject.namespace, revision = number }) end
  local now = get(nil)
  local function is_number(word) return word:find '^%d+$' end
  local function read(word) return is_number(word) and get(word) or { files = subject.read(word), params = now.params } end
  local first = words[1] or tostring(math.max(now.revision - 1, 0))
  local old, new = read(first), words[2] and read(words[2]) or now
  if not words[2] and not is_number(first) then return subject.in_force(), old end
  return old, new
end

---@param old kv.Revision
---@param new kv.Revision
---@return integer exit_code
function history.show_diff(old, new)
  local differences = revisions.compare(old, new)
  if cli.format ~= 'table' then cli.show(differences) end
  for _, difference in ipairs(cli.format == 'table' and differences or {}) do cli.print(difference.text) end
  return differences[1] and cli.NO or cli.OK
end

--- Writes the files of a revision into a folder, and lists them.
---@param dir string
---@param files table[]
function history.write(dir, files)
  cli.write_policy(dir, files)
  for _, file in ipairs(files) do cli.print(('%s/%s\n'):format(dir, file.name)) end
end

return history
