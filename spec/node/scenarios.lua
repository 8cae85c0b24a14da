-- Faults of a cluster. Each begins under load, and ends after a while. A run without a proof that the fault took
-- effect is void.
--
--   needs   'network' (network namespaces of Linux), 'delay' (also a device that delays packets) or 'disk' (a
--           separate file system for the nodes' data): where this is missing, the scenario is skipped
--   begin   causes the fault; usually on c.leader, the node that leads, or c.other, another node with replicas
--   proof   returns text that shows that the fault took effect; nil or false if nothing does
--   heal    ends the fault
--   nodes   4: a fourth node has joined and has no replicas
--   with_moves   true: in every second round it runs with a fourth node, so that replicas move during the fault
--   ends    true: the cluster cannot be used afterwards, so the next scenario gets a new one
--   shortage   true: RocksDB may fail, and then its node exits with code 5; it is started again
--   lasts   seconds between `begin` and `proof`; default: FAULT_S of run.lua
--   stale_ms   the clients read values that may be this old, and the checker must find stale reads
--
-- To add a scenario, add an entry.
local network, shell = require 'network', require 'shell'

-- Returns all nodes except the one that leads.
local function others(c)
  local list = {}
  for i = 1, c.count do
    if i ~= c.leader then list[#list + 1] = i end
  end
  return list
end

-- Returns how many packets were lost, as text; false: none.
local function proof_of_loss() return network.lost() > 0 and network.lost() .. ' packets lost' end
-- Waits until another store leads. Returns a text that names it.
local function led_by_another(c)
  local leader = c:find_leader(c.leader)
  return leader and ('store %d took over from %d'):format(leader, c.leader)
end

-- Returns a scenario in which the leader's clock is set ahead by `seconds`, or back if `seconds` is negative.
local function clock_steps(direction, seconds)
  local JUMPS = 'flotilla_clock_jumps_total'
  return {
    name = "the leader's clock steps " .. direction,
    with_moves = true,
    begin = function(c)
      c:metric_growth(c.leader, JUMPS) -- notes the value before the fault
      c:set_clock_and_disk(c.leader, seconds, --[[ sync_ms ]] 0)
    end,
    proof = function(c) return (c:metric_growth(c.leader, JUMPS) or 0) > 0 and 'the node noticed the jump' end,
    heal = function(c) c:set_clock_and_disk(c.leader, 0, 0) end,
  }
end

-- Returns how many packets were delayed, and how long a write takes, as text. Returns false if no packet was delayed,
-- or if the write takes 20 ms or less.
local function proof_of_delay(c)
  local ms = c:wait_for_write() * 1000
  return network.delayed() > 0 and ms > 20 and ('%d packets delayed, a write took %d ms'):format(network.delayed(), ms)
end

-- Kills nodes at random, one at a time, and starts each again.
local function kill_at_random(c, times)
  for _ = 1, times do
    local i = math.random(c.count)
    c:kill(i)
    shell.sleep(math.random() / 2)
    c:start(i)
    shell.sleep(math.random() / 2)
  end
end

return {
  {
    name = 'stale reads are recorded as fresh ones, and the checker finds them',
    stale_ms = 500,
    lasts = 0.2,
    begin = function() end,
    proof = function() return 'seen' end,
  },
  {
    name = 'the leader is killed',
    with_moves = true,
    begin = function(c) c:kill(c.leader) end,
    proof = led_by_another,
    heal = function(c) c:start(c.leader) end,
  },
  {
    name = 'a follower is killed',
    with_moves = true,
    begin = function(c) c:kill(c.other) end,
    proof = function(c) return not c:process_state(c.other) and 'it was gone' end,
    heal = function(c) c:start(c.other) end,
  },
  {
    name = 'the leader is stopped for a while, and continues',
    with_moves = true,
    begin = function(c) c:pause(c.leader) end,
    proof = function(c) return c:process_state(c.leader) == 'T' and led_by_another(c) end, -- T: stopped
    heal = function(c) c:resume(c.leader) end,
  },
  {
    name = 'the leader cannot reach the others, but clients reach it',
    needs = 'network',
    begin = function(c)
      for _, i in ipairs(others(c)) do
        network.cut(i, c.leader)
        network.cut(c.leader, i)
      end
    end,
    proof = function(c) return proof_of_loss() and proof_of_loss() .. ', ' .. led_by_another(c) end,
    heal = network.heal,
  },
  {
    name = 'the leader receives messages, but can send none',
    needs = 'network',
    begin = function(c)
      for _, i in ipairs(others(c)) do network.cut(c.leader, i) end
    end,
    proof = proof_of_loss,
    heal = network.heal,
  },
  {
    name = 'the leader can send messages, but receives none',
    needs = 'network',
    begin = function(c)
      for _, i in ipairs(others(c)) do network.cut(i, c.leader) end
    end,
    proof = proof_of_loss,
    heal = network.heal,
  },
  {
    name = 'all messages between the nodes are delayed',
    needs = 'delay',
    begin = network.slow_down,
    proof = proof_of_delay,
    heal = network.heal,
  },
  {
    name = 'one node after the other is restarted',
    lasts = 0.5,
    begin = function(c)
      for i = 1, c.count do
        c:terminate(i)
        c:start(i)
      end
    end,
    proof = function(c) return c.starts == c.count and 'each was started again' end,
  },
  {
    name = 'all nodes are restarted',
    lasts = 0.5,
    begin = function(c) c:terminate(1, 2, 3) end,
    proof = function(c)
      return not (c:process_state(1) or c:process_state(2) or c:process_state(3)) and 'no node was running'
    end,
    heal = function(c) c:start(1, 2, 3) end,
  },
  {
    name = 'the power of all nodes fails at one moment',
    lasts = 0.5,
    needs = 'disk',
    begin = function(c) c.canary_gone = c:cut_power() end,
    proof = function(c) return c.canary_gone and 'writes without a sync were lost' end,
    heal = function(c) c:start(1, 2, 3) end,
  },
  {
    name = "the leader's disk is slow",
    begin = function(c)
      c:metric_growth(c.leader, 'flotilla_log_sync_seconds_count') -- notes the value before the fault
      c:set_clock_and_disk(c.leader, --[[ ahead_s ]] 0, --[[ sync_ms ]] 100)
    end,
    proof = function(c)
      local syncs = c:metric_growth(c.leader, 'flotilla_log_sync_seconds_count')
      return syncs and syncs < 60 and syncs .. ' syncs in this time' -- 100 ms each: about 30 in 3 s
    end,
    heal = function(c) c:set_clock_and_disk(c.leader, 0, 0) end,
  },
  {
    name = "the leader's disk hangs",
    begin = function(c) c:set_clock_and_disk(c.leader, --[[ ahead_s ]] 0, --[[ syncs hang ]] -1) end,
    proof = function(c)
      local age = c:metric(c.leader, 'flotilla_log_sync_running_seconds')
      return age and age > 1 and ('a sync hung for %.1f s'):format(age)
    end,
    heal = function(c) c:set_clock_and_disk(c.leader, 0, 0) end,
  },
  {
    name = 'the disk of all nodes is full',
    shortage = true,
    with_moves = true,
    needs = 'disk',
    begin = function(c) c:fill_disk(--[[ free_mib ]] 24) end,
    proof = function(c)
      return (not c:process_state(c.leader) or c:metric(c.leader, 'flotilla_disk_full') == 1) and 'the disk was full'
    end,
    heal = function(c)
      c:fill_disk() -- without an argument, it frees the space again
      c:restart_ended()
    end,
  },
  {
    name = 'the leader can open no more files',
    shortage = true,
    with_moves = true,
    begin = function(c)
      c.files_max = c:open_files(c.leader) + 2
      c:limit_files(c.leader, c.files_max)
      c:connect_until_refused(c.leader, c.files_max)
    end,
    proof = function(c)
      if not c:process_state(c.leader) then return 'the node has exited' end -- RocksDB fails without descriptors
      return c:connect_until_refused(c.leader, c.files_max) and ('clients were refused at a limit of %d'):format(c.files_max)
    end,
    heal = function(c)
      c:close_idle_clients()
      if c:restart_ended() == 0 then c:limit_files(c.leader, 4096) end
    end,
  },
  clock_steps('ahead', 10),
  clock_steps('back', -10),
  {
    name = 'nodes are killed at random, while messages are delayed, disks are slow and clocks differ',
    needs = 'delay',
    lasts = 0.5,
    begin = function(c)
      network.slow_down()
      -- the clocks: 0.2 s behind, correct, 0.2 s ahead
      for i = 1, c.count do c:set_clock_and_disk(i, (i - 2) * 0.2, --[[ sync_ms ]] 10) end
      kill_at_random(c, 5)
    end,
    proof = function(c) return c.starts == 5 and proof_of_delay(c) end,
    heal = function(c)
      network.heal()
      for i = 1, c.count do c:set_clock_and_disk(i, 0, 0) end
    end,
  },
  {
    name = 'the store that leads is drained',
    nodes = 4,
    lasts = 0,
    begin = function(c) c:admin('store.drain', c.leader) end,
    proof = function(c) return ('replicas are on %s instead of %d'):format(c:wait_until_replaced(c.leader), c.leader) end,
    heal = function(c) c:admin('store.serve', c.leader) end,
  },
  {
    name = 'a store is lost for ever',
    nodes = 4,
    lasts = 0,
    ends = true,
    begin = function(c) c:lose_data(c.other) end,
    proof = function(c) return ('replicas are on %s instead of %d'):format(c:wait_until_replaced(c.other), c.other) end,
    heal = function(c) c:admin('store.remove', c.other) end,
  },
}
