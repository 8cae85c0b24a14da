-- The argument `dry_run` of verbs that move data. A dry run sends only requests that cannot act (region.try, store.try,
-- namespace.try). If the checks refuse the change, it fails like the real verb.

local dry_run = {}

dry_run.argument = { name = 'dry_run', type = 'boolean', doc = 'check it and say what would happen, but change nothing' }
dry_run.option = { name = 'dry-run', doc = dry_run.argument.doc }

--- Returns a verb's `run`, which calls `check` for a dry run, and otherwise `act`.
---@param act string|fun(arguments: table, host: kv.Host): any  a text is the name of a request
---@param check fun(arguments: table, host: kv.Host): table
---@return fun(arguments: table, host: kv.Host): any
function dry_run.either(act, check)
  return function(arguments, host)
    if arguments.dry_run then
      local result = check(arguments, host)
      result.dry_run = true
      return result
    end
    if type(act) == 'string' then return host.call(act, arguments) end
    return act(arguments, host)
  end
end

--- Says in words what a proposal does.
---@param p table  the arguments of the request region.try
---@return string
function dry_run.describe(p)
  local texts = {
    split = 'split region $id', merge = 'merge region $id with region $right', cancel = 'cancel the move of region $id',
    transfer_leader = 'make store $to the leader of region $id',
    move = not p.from and 'add a replica of region $id on store $to' or not p.to and 'remove region $id from store $from'
      or 'move region $id from store $from to store $to',
  }
  return (texts[p.kind]:gsub('%$(%a+)', function(field) return tostring(p[field]) end))
end

--- Returns the `check` of a verb that makes one proposal of this kind.
---@param kind string
---@return fun(arguments: table, host: kv.Host): table
function dry_run.proposal(kind)
  return function(a, host)
    local p = { kind = kind, id = a.id, from = a.from, to = a.to or a.store, key = a.key, namespace = a.namespace, force = a.force }
    local verdict = host.call('region.try', p)
    if not verdict.accepted then error(('%s: %s'):format(verdict.code, verdict.why), 0) end
    p.id = verdict.region
    if verdict.is_done then return { region = p.id, would = ('do nothing: region %s begins there'):format(tostring(p.id)) } end
    return { region = p.id, would = dry_run.describe(p), overrides = verdict.overrides,
      copy_bytes = kind == 'move' and p.to and verdict.bytes or nil }
  end
end

--- Runs a command after which the policies decide what moves. Its dry run is a preview.
---@param cli kv.Cli
---@param verb string  also the name of its request
---@param arguments table  with `id`
---@param is_dry_run boolean?
---@return integer exit_code
function dry_run.run_or_preview(cli, verb, arguments, is_dry_run)
  if not is_dry_run then return cli.run(verb, arguments) end
  local preview = require 'preview'
  arguments.id = cli.number('ID', arguments.id)
  return preview.show(preview.run { request = { name = verb, arguments = arguments } })
end

return dry_run
