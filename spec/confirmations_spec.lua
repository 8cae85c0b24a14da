-- A command that waits for the cluster takes a failed request neither for a confirmation, nor for an old node.
local admin = require 'admin'

-- Runs the result of load(cli) against a node. `answers` has a list for each verb, whose last item repeats; false: it fails.
local function run(answers, load)
  local now, primitives = 0, {}
  function primitives.call(request)
    local list = answers[request.verb == 'help' and request.arguments and 'help of verb' or request.verb] or { false }
    local answer = list[2] == nil and list[1] or list[2] ~= nil and table.remove(list, 1)
    return { code = answer and 0 or 4, value = answer or nil }
  end
  function primitives.sleep(request) now = now + request.ms end
  function primitives.fail(request) return { code = request.code } end
  local host = { call = function(name, request) return primitives[name] and primitives[name](request) or { code = 0 } end }
  local modules = { posix = { now = function() return now end } }
  local globals = setmetatable({ host = host, require = function(name) return modules[name] or require(name) end }, { __index = _G })
  local function module(path) return setfenv(assert(loadfile(path)), globals)() end
  modules.cli = module 'cli/lua/cli.lua'
  modules.cli.show_answer = function() end
  return modules.cli.attempt(load, modules.cli, module)
end

describe('the first user create', function()
  local confirmed = { { id = 1, state = 'up', has_latest_users = true } }
  local open = { { id = 1, state = 'up', address = 'a', has_latest_users = false } }

  local function create(lists, arguments)
    return run({
      ['user.create'] = { { rights = 'admin' } }, ['store.list'] = lists,
      help = { { { verb = 'store.list' } } }, ['help of verb'] = { arguments and { arguments = arguments } or false },
    }, function(cli, module) return module('lua/admin/user.lua')[1].command.run(cli, { name = 'anna' }) end)
  end

  it('asks again after a failure', function()
    local arguments = admin.help('store.list', { call = function() return {} end }).arguments
    assert.equal(1, create({ false, open }, arguments))
    assert.equal(0, create({ false, false, open, confirmed }, arguments))
    assert.equal(1, create { false })
  end)

  it('does not wait for a node that says it cannot tell', function() assert.equal(0, create({ false }, {})) end)
end)

describe('a push', function()
  local function push(rules, verbs)
    return run({ ['policy.rules'] = rules, help = { verbs } }, function(_, module)
      module('cli/lua/placement_wait.lua').for_empty_scopes(7, {})
    end)
  end

  it('fails if it never learns where the empty scopes are', function()
    assert.equal(1, push({ false }, { { verb = 'policy.rules' } }))
    assert.equal(0, push({ false, {} }, false))
    assert.equal(0, push({ false }, {}))
  end)
end)
