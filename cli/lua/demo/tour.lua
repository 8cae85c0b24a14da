-- flotilla demo: a cluster on this machine, whose leader is killed while clients write.
--
--   start N nodes --> write --> kill -9 the leader --> keep writing --> restart it --> check that no write was lost

local cli = require 'cli'
local clusters = require 'demo.cluster'
local writers = require 'demo.writers'
local posix = require 'posix'

local tour = {}

---@param format string
local function say(format, ...) cli.write(format:format(...) .. '\n') end

---@param cluster demo.Cluster
---@param what string
---@return demo.Node
local function elected(cluster, what)
  local leader = cluster:wait_for_leader()
  if not leader then cli.fail(cli.FAILED, 'no %s was elected; the logs are in %s', what, cluster.dir) end
  return leader --[[@as demo.Node]]
end

---@param cluster demo.Cluster
---@param load demo.Load
---@param seconds integer
local function fail_over(cluster, load, seconds)
  local leader = elected(cluster, 'leader')
  say('store %d leads. %d callers write: new keys of %d bytes, and %d counters by compare-and-swap',
    leader.store, load.CALLERS, load.VALUE_BYTES, load.COUNTERS)
  load:start()
  load:run(seconds)
  if #cluster.nodes >= 3 then -- of fewer, no majority would be left
    say('kill -9 of store %d (pid %d), the PD leader, under that load', leader.store, leader.pid)
    cluster:stop(leader, posix.SIGKILL)
    load:run(seconds)
    say('store %d has taken over. Store %d comes back and catches up', elected(cluster, 'new leader').store, leader.store)
    cluster:start(leader)
    load:run(seconds)
  end
  load:finish()
end

---@param load demo.Load
local function check_writes(load)
  say('%d writes were acknowledged, %d have an unknown outcome, %d were refused; looking for all of them',
    load.acknowledged, load.undetermined, load.refused)
  load:verify()
  if load.missing > 0 or load.wrong > 0 then
    cli.fail(cli.NO, '%d acknowledged writes are missing, %d are wrong: this is a bug', load.missing, load.wrong)
  end
  say('%d keys and %d counters: every acknowledged write is there, once', load.verified, load.COUNTERS)
end

---@param cluster demo.Cluster
local function show_regions(cluster)
  for _ = 1, 300 do
    local regions = cluster:regions_if_whole()
    if regions then
      say('%d regions by now, each with all its replicas:', regions)
      return cluster:run 'region list --limit 20'
    end
    cluster.sleep(100)
    if cli.is_interrupted() then error { code = cli.INTERRUPTED } end
  end
  cli.fail(cli.NO, 'not every region has its replicas after 30 s: see flotilla region check')
end

---@param cluster demo.Cluster
---@param load demo.Load
local function stay(cluster, load)
  say('The cluster runs on until Ctrl-C. In another terminal:\n  export FLOTILLA_ENDPOINT=%s', cluster:endpoints())
  local is_in_foreground = cli.is_interactive() and posix.C.tcgetpgrp(0) == posix.C.getpgrp()
  if is_in_foreground then return require('demo.prompt').run(cluster, load) end
  while not cli.is_interrupted() do posix.sleep(500) end
end

---@param cluster demo.Cluster
---@param seconds integer
---@param stays boolean?
local function show(cluster, seconds, stays)
  for _, node in ipairs(cluster.nodes) do
    cluster:start(node)
    say('store %d: %s, metrics on %s, pid %d', node.store, node.address, node.http, node.pid)
  end
  local load = writers.open(cluster:endpoints())
  cli.catch_interrupts(--[[ and_sigterm ]] true)
  cluster.sleep = function(ms) load:sleep(ms) end
  cli.finally(function() load:close() end, function()
    fail_over(cluster, load, seconds)
    check_writes(load)
    show_regions(cluster)
    if stays then stay(cluster, load) end
  end)
end

---@param given table
---@return integer exit_code
function tour.run(given)
  local function number(name, default, max) return tonumber(cli.number(name, given[name] or default, max)) --[[@as integer]] end
  local nodes, zones = number('nodes', '3', clusters.NODES_MAX), number('zones', '1', clusters.NODES_MAX)
  local seconds = number('seconds', '3', 3600)
  if nodes == 0 or zones == 0 or seconds == 0 then cli.usage '--nodes, --zones and --seconds must be at least 1' end
  local cluster = clusters.new(zones)
  local code = cli.attempt(function()
    cluster:create(nodes, given.dir)
    show(cluster, seconds, given.stay)
  end)
  for _, node in ipairs(cluster.nodes) do cluster:stop(node, posix.SIGTERM) end
  if not given.dir and (code == cli.OK or code == cli.INTERRUPTED) then
    posix.remove_folder(cluster.dir)
  elseif cluster.dir and cluster.dir ~= '' then
    say('data and logs: %s', cluster.dir)
  end
  return code
end

return tour
