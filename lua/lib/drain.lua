-- Drains of one store, or of all stores with a label: their verbs, their dry runs, and the wait for their end.

local drain = {}

local POLL_MS = 500
local PROBE_MS = 2000 -- while nothing moves, the wait asks for the reason so often
local PROBES = 3 -- in a row that must find an obstacle: a new PD leader knows no region's leader at first
local PATIENCE_MS = 120000

--- Returns the stores that the argument `id` or `label` names, as a list of { id }.
---@param arguments table
---@param host kv.Host
---@return table[]
local function select_stores(arguments, host)
  if (arguments.id == nil) == (arguments.label == nil) then error('give either the id of a store, or a label such as zone=b', 0) end
  if arguments.id then return { { id = arguments.id } } end
  local stores, known = {}, {}
  for _, store in ipairs(host.call('store.list')) do
    for key, value in pairs(store.state ~= 'removed' and store.state ~= 'gateway' and store.labels or {}) do
      local label = key .. '=' .. value
      if label == arguments.label then stores[#stores + 1] = { id = store.id } end
      if not known[label] then known[#known + 1], known[label] = label, true end
    end
  end
  if stores[1] then return stores end
  table.sort(known)
  error(('NOT_FOUND: no store has the label %s; they have: %s')
    :format(arguments.label, known[1] and table.concat(known, ', ') or 'none'), 0)
end

---@param stores table[]
---@return any[]
local function ids_of(stores)
  local ids = {}
  for i, store in ipairs(stores) do ids[i] = store.id end
  return ids
end

--- Checks a drain or a removal, and returns what must leave the stores. `note` says what is in the way.
---@param host kv.Host
---@param request table  the arguments of store.try
---@return table
local function examine(host, request)
  local found, pause = host.call('store.try', request), host.call('policy.paused')
  local result = { stores = ids_of(request.stores), replicas = found.replicas, leaders = found.leaders, copy_bytes = found.bytes,
    stuck = found.stuck }
  if found.stuck > 0 then
    result.note = ('no store can take %d of the replicas (region %s: %s). Add a store, or remove that obstacle')
      :format(found.stuck, tostring(found.example), found.why)
  elseif pause.repairs_paused and found.replicas > 0 then
    result.stuck, result.note = found.replicas, ('repairs are paused until %s; flotilla policy resume ends that'):format(pause.ends)
  end
  return result
end

--- The dry run of store.drain.
---@param arguments table
---@param host kv.Host
---@return table
function drain.check(arguments, host) return examine(host, { stores = select_stores(arguments, host) }) end

--- The dry run of store.remove.
---@param arguments table
---@param host kv.Host
---@return table
function drain.check_removal(arguments, host)
  return examine(host, { stores = select_stores(arguments, host), remove = true, force = arguments.force })
end

--- The dry run of store.undrain, which has the same checks as a drain.
---@param arguments table
---@param host kv.Host
---@return table
function drain.check_undo(arguments, host)
  return { stores = drain.check(arguments, host).stores, would = 'let them get replicas again' }
end

--- Sends a request for each selected store.
---@param request string
---@param arguments table
---@param host kv.Host
---@return table
local function for_each(request, arguments, host)
  local stores, answer = select_stores(arguments, host), {}
  for i, store in ipairs(stores) do
    local ok, result = pcall(host.call, request, store)
    if not ok then error(i == 1 and result or ('%s (after %d of %d stores: run it again)'):format(result, i - 1, #stores), 0) end
    answer = result
  end
  return arguments.id and answer or { stores = ids_of(stores), desired_state = answer.desired_state, note = answer.note }
end

--- Runs store.drain.
---@param arguments table
---@param host kv.Host
---@return table
function drain.begin(arguments, host)
  local answer = for_each('store.drain', arguments, host)
  local ok, found = pcall(drain.check, arguments, host) -- the drain has begun, even if this fails
  if ok and found.note and not answer.note then answer.note = 'the drain cannot end yet: ' .. found.note end
  return answer
end

--- Runs store.undrain.
---@param arguments table
---@param host kv.Host
---@return table
function drain.undo(arguments, host) return for_each('store.serve', arguments, host) end

-- ---- The command line ---------------------------------------------------------------------------------------------

--- Returns the arguments of a verb for the word STORE.
---@param cli kv.Cli
---@param word string
---@param is_dry_run boolean?
---@return table
function drain.arguments(cli, word, is_dry_run)
  if word:find '^=' or word:find '=$' then cli.usage('"%s" is not a label: write it like zone=b', word) end
  return { [word:find '=' and 'label' or 'id'] = word, dry_run = is_dry_run }
end

--- Returns how many replicas the stores have, and how many of them move; nil while there is no PD leader.
---@param cli kv.Cli
---@param ids any[]
---@return integer?, integer
local function count_left(cli, ids)
  local stores, is_drained, left, moving = cli.ask 'store.list', {}, 0, 0
  for _, id in ipairs(ids) do is_drained[tostring(id)] = true end
  for _, store in ipairs(stores or {}) do
    if is_drained[tostring(store.id)] then
      if store.state == 'up' or store.state == 'down' then cli.fail(cli.NO, 'somebody has ended the drain of store %s', store.id) end
      left, moving = left + store.regions, moving + store.outgoing
    end
  end
  return stores and left, moving
end

--- Waits until the stores are empty. Fails when all that can move has moved, and replicas are left.
---@param cli kv.Cli
---@param word string
---@param ids any[]
local function wait(cli, word, ids)
  local all, last, tenths, idle_ms, probes = 0, nil, nil, 0, 0
  while true do
    local left, moving = count_left(cli, ids)
    if left == 0 then return end
    if left and (left ~= last or moving > 0) then all, last, idle_ms, probes = math.max(all, left), left, 0, 0 end
    local status = left and ('draining: %d of %d replicas left, %d moving'):format(left, all, moving) or 'waiting for a PD leader'
    if left and math.ceil(10 * left / all) ~= tenths then -- a few lines that stay, also in a log
      tenths = math.ceil(10 * left / all)
      cli.note(status .. '\n')
    end
    cli.sleep(POLL_MS, status)
    idle_ms = idle_ms + POLL_MS
    if idle_ms % PROBE_MS == 0 then
      local found = cli.ask('store.drain', drain.arguments(cli, word, true)) or {}
      probes = found.note and found.stuck == found.replicas and probes + 1 or 0
      if probes == PROBES then cli.fail(cli.NO, 'the drain cannot end: %s', found.note) end
      if idle_ms >= PATIENCE_MS then
        cli.call 'store.list' -- fails if the cluster is the reason
        cli.fail(cli.NO, 'nothing has moved for two minutes: %s', found.note or 'flotilla plan last says why')
      end
    end
  end
end

--- Runs `store drain`.
---@param cli kv.Cli
---@param given table
---@param words string[]
---@return integer
function drain.command(cli, given, words)
  if given.wait and given.dry_run then cli.usage '--dry-run begins nothing to --wait for' end
  local answer = cli.call('store.drain', drain.arguments(cli, words[1], given.dry_run))
  if given.dry_run then
    cli.show(cli.record('dry_run stores replicas leaders copy_bytes stuck note', answer))
    return answer.note and cli.NO or cli.OK
  elseif given.wait then
    if answer.note then cli.warn('%s', answer.note) end
    cli.catch_interrupts()
    local code = cli.attempt(wait, cli, words[1], answer.stores or { answer.id })
    if code ~= cli.OK then
      cli.note(('Only the wait has ended. To end a drain: flotilla store undrain %s\n'):format(words[1]))
      return code
    end
    answer.note, answer.outcome = nil, 'done'
  end
  cli.show_answer('store.drain', answer)
  return cli.OK
end

return drain
