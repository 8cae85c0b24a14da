-- `flotilla policy capture` and `policy preview`. A preview captures the cluster, and replays it in this process.

local cli = require 'cli'
local forecast = require 'forecast'
local latencies = require 'latencies'
local parse_value = require 'param_value'
local replay = require 'lib.replay'

local preview = { text = require 'forecast_text' }

---@class kv.Candidate
---@field files? { name: string, text: string }[] default: the scripts in force
---@field params? table<string, table> laid over those in force
---@field all_params? table<string, table> instead of those in force
---@field lose? string[] as the options of the command
---@field drain? string[]
---@field add? string[]
---@field from? string
---@field request? { name: string, arguments: table } as if an administrator had sent it

---@type kv.ReplayCall
local function call(name, arguments, moves)
  return cli.primitive('call_replay', { name = name, arguments = arguments, status = moves and ('preview: %d moves'):format(moves) or '' })
end

--- Parses 'zone=b,rack=2'.
---@param option string
---@param text string
---@return table<string, string>
local function labels_of(option, text)
  local labels = {}
  for word in (text .. ','):gmatch '(.-),' do
    local name, value = word:match '^([^=]+)=(.+)'
    if not name then cli.usage('--%s: "%s" is not a label, such as zone=b', option, word) end
    if labels[name] then cli.usage('--%s: a store has only one "%s"; repeat the option for more stores', option, name) end
    labels[name] = value
  end
  return labels
end

--- Appends to `ids` the stores with this id, or with all these labels. Fails if there is none.
---@param option string
---@param text string
---@param ids any[]
local function find_stores(option, text, ids)
  local known, labels = #ids, text:find '%D' and labels_of(option, text)
  for _, store in ipairs(call 'store.list') do
    local matches = store.state ~= 'removed' and (labels or tostring(store.id) == text)
    for name, value in pairs(labels or {}) do matches = matches and store.labels[name] == value end
    if matches then ids[#ids + 1] = store.id end
  end
  if #ids == known then cli.fail(cli.USAGE, '--%s: no store matches "%s"; see `flotilla store list`', option, text) end
end

---@param candidate kv.Candidate
---@return kv.WhatIf
local function what_if_of(candidate)
  local what_if = { lose = {}, drain = {}, add = {} }
  for _, option in ipairs { 'lose', 'drain' } do
    for _, text in ipairs(candidate[option] or {}) do
      for part in (text .. ','):gmatch(text:find '=' and '(.*),' or '(.-),') do find_stores(option, part, what_if[option]) end
    end
  end
  for i, text in ipairs(candidate.add or {}) do
    what_if.add[i] = labels_of('add', text)
    what_if.add[i].host = what_if.add[i].host or ('new' .. i)
  end
  return what_if
end

---@param candidate kv.Candidate
---@return kv.Forecast
function preview.run(candidate)
  local capture = candidate.from and cli.primitive('read_capture', { file = candidate.from }) or replay.capture(cli.call, cli.sleep)
  cli.primitive('open_replay', { capture = capture, files = candidate.files, params = candidate.params, all_params = candidate.all_params })
  if candidate.request then call(candidate.request.name, candidate.request.arguments) end
  local layout = latencies.layout(call)
  local report = forecast.run(call, what_if_of(candidate))
  report.latencies = report.at_rest and latencies.compare(call, layout) or {}
  local paused = not candidate.from and (cli.ask 'policy.list' or {}).paused
  if paused then table.insert(report.warnings, 'this ignores that the policies are paused ' .. paused) end
  for _, rule in ipairs(not candidate.from and not candidate.files and cli.ask 'policy.rules' or {}) do
    if rule.name == '(other rules)' then
      table.insert(report.warnings, "this assumes the rules in the PD leader's scripts, but some rules are " .. rule.status)
    end
  end
  return report
end

--- Prints a report in the format of -o.
---@param report kv.Forecast
---@return integer exit_code
function preview.show(report)
  if cli.format == 'table' then
    cli.print(preview.text(report))
  else
    local fields = 'ok at_rest moves bytes transfers splits merges problems warnings reasons stores survives lowered latencies'
    cli.show(cli.record(fields, report))
  end
  return report.ok and cli.OK or cli.NO
end

--- Runs `flotilla policy preview`.
---@param given table  its options
---@param dir string?
---@return integer exit_code
function preview.command(given, dir)
  given.files, given.params = dir and cli.read_policy(dir), {}
  for _, text in ipairs(given.set or {}) do
    local script, name, value = text:match '^([^=]+)%.([^.=]+)=(.*)'
    if not script then cli.usage('--set: "%s" is not like repair.replicas=5', text) end
    given.params[script] = given.params[script] or {}
    given.params[script][name] = parse_value(name, value)
  end
  local report = preview.run(given)
  local code = preview.show(report)
  return given.strict and report.lowered[1] and cli.NO or code
end

--- Runs `flotilla policy capture`.
---@param file string
function preview.save(file)
  local text = replay.capture(cli.call, cli.sleep)
  cli.primitive('write_capture', { file = file, text = text })
  if file ~= '-' then cli.note(('wrote %s: %s, with keys but without values\n'):format(file, cli.size(#text))) end
end

return preview
