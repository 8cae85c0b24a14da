-- Trials: push a policy as `flotilla policy push --trial` does, and get the verdict of the guards.

local folder = require 'flotilla.sim.folder'
local tables = require 'flotilla.sim.tables'
---@class Sim.Cluster
local cluster = require 'flotilla.sim.cluster'

local OPTIONS = { seconds = 'number', params = 'table', warm_up = 'number', during = 'function' }
local SECONDS, WARM_UP, STEP = 300, 60, 5
local OVERTIME = 1200 -- more than a trial can be extended by

---@class Sim.TrialOptions
---@field seconds? number  the length of the trial; default: 300
---@field params? table<string, any>  that the revision sets, by the names of `policy set`: { ['split.max_bytes'] = 1e6 }
---@field warm_up? number  time before the push, in which the cluster measures its load; default: 60
---@field during? fun(c: Sim.Cluster)  runs just after the push, for example to kill a store or to change the load

---@class Sim.Trial
---@field verdict 'passed'|'rolled back'|'undecided'  undecided: its overtime has run out
---@field guard? string   that has rolled it back; nil also if its plans have failed
---@field reason? string  of the rollback
---@field seconds number  from the push to the verdict

---@param policy string|table<string, string>
---@return { name: string, text: string }[]
local function list_files(policy)
  local texts, files = type(policy) == 'string' and folder.read_all(policy, '', {}) or policy, {}
  if type(texts) ~= 'table' then error("c:trial() takes a folder, or files such as { ['rules/eu.lua'] = 'return { ... }' }", 3) end
  for i, name in ipairs(tables.sorted_keys(texts)) do
    if type(name) ~= 'string' or not name:find '%.lua$' then
      error(("c:trial(): a file needs its path in the folder, such as 'rules/eu.lua', not '%s'"):format(name), 3)
    end
    files[i] = { name = name, text = texts[name] }
  end
  return files
end

---@param self Sim.Cluster
---@param may_have_ended boolean  before that, the guards may still report an earlier trial
---@return Sim.Trial?  nil: the trial goes on, or there is no PD leader
local function verdict_of(self, may_have_ended)
  local node = self.core:pd_leader()
  local answer = node and self.core:call(node, 'policy.rules')
  if answer and answer.rolled_back then
    return { verdict = 'rolled back', reason = answer.rolled_back, guard = answer.rolled_back:match 'failed its trial: guard (.-):' }
  end
  local has_passed = answer and (answer.guards or {}).has_passed
  return may_have_ended and has_passed ~= nil and { verdict = has_passed and 'passed' or 'undecided' } or nil
end

--- Pushes a policy with a trial, and advances time until it has passed or is rolled back. Start the load before that.
---@param policy string|table<string, string>  a folder, or its files by their paths. It replaces the whole policy
---@param options? Sim.TrialOptions
---@return Sim.Trial
function cluster:trial(policy, options)
  local o = tables.check_options('trial', options or {}, OPTIONS)
  local files, seconds, params = list_files(policy), o.seconds or SECONDS, {}
  self:run(o.warm_up or WARM_UP)
  self:assert_policy_works()
  for _, some in ipairs { self:_request('policy.revision').params or {}, o.params or {} } do
    for name, value in pairs(some) do params[name] = value end
  end
  self:admin('policy.push', { files = files, params = params, trial_ms = 1000 * seconds })
  local began, result = self:now(), nil
  if o.during then o.during(self) end
  while not result do
    if self:now() > began + seconds + OVERTIME then self:_fail 'the trial does not end: is the policy paused, or is there no PD leader?' end
    self:run(STEP)
    result = verdict_of(self, self:now() >= began + seconds)
  end
  for _, failure in ipairs(result.reason and self.failures or {}) do self:_mark_seen(failure.error) end -- the verdict reports them
  result.seconds = self:now() - began
  return result
end
