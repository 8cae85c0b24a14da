-- Networks for four nodes. Packets between two nodes can be delayed, or dropped, also in one direction only.
--
--   clients, this program                       node i: 10.7.i.2, in a network namespace of its own
--          '------------ 10.7.i.1 ===veth=== -----'
--   node i ------ the network namespace of this program ------> node j
--                       |---- cut(i, j) ----> the device `hole`, which drops and counts them
--                       '---- slow_down() --> the device `slow` (delay.lua), which passes them on to node j later
--
-- tests/faults/node-faults.sh runs this program in Linux namespaces of its own, so these networks disappear when it ends,
-- however it ends. If the script may not create namespaces, network.own is false: then all nodes use loopback
-- addresses, and no packets can be dropped or delayed.
local network = { own = os.getenv 'OWN_NETWORK' == 'yes' }

local shell = require 'shell'
local sh = shell.run
local HOLE, SLOW = 7, 8 -- numbers of the routing tables that send everything to `hole` and to `slow`
local DELAY_MS = 30

-- Creates the device `slow`. Returns false if this machine cannot have such a device.
local function make_slow()
  local test = io.open('/dev/net/tun', 'r+')
  if not test then return false end
  test:close()
  -- delay.lua ends when its standard input is closed, and so at the latest when this program ends.
  network.delay = assert(io.popen(('luajit %s/delay.lua slow %d'):format(arg[0]:match '^(.*)/' or '.', DELAY_MS), 'w'))
  shell.await(10, 'the device `slow` exists', function() return shell.read('/proc/net/dev'):find 'slow:' end)
  sh 'ip link set slow up'
  -- Switches reverse-path filtering off. It would drop packets from `slow`, because their answers take another route.
  sh 'for file in all slow; do echo 0 >/proc/sys/net/ipv4/conf/$file/rp_filter; done'
  -- A packet that comes back from `slow` uses the main routing table. Otherwise it would be sent to `slow` again.
  sh('ip route add default dev slow table %d && ip rule add pref 100 iif slow lookup main', SLOW)
  return true
end

--- Creates the networks of the nodes, the device `hole`, and `slow` if this machine can have it.
function network.make()
  if not network.own then return end
  sh 'mount -t tmpfs tmpfs /run && mkdir /run/netns' -- ip stores the names of namespaces there
  sh 'ip link set lo up && echo 1 >/proc/sys/net/ipv4/ip_forward'
  -- a veth device needs a peer: packets sent to `hole` arrive at `bottom`, which discards them
  sh 'ip link add hole type veth peer name bottom && ip link set hole up arp off && ip link set bottom up'
  sh('ip route add default dev hole table %d', HOLE)
  for i = 1, 4 do
    sh('ip netns add n%d && ip link add v%d type veth peer name eth0 netns n%d', i, i, i)
    sh('ip addr add 10.7.%d.1/24 dev v%d && ip link set v%d up', i, i, i)
    sh('ip -n n%d addr add 10.7.%d.2/24 dev eth0 && ip -n n%d link set eth0 up && ip -n n%d link set lo up', i, i, i, i)
    sh('ip -n n%d route add default via 10.7.%d.1', i, i)
  end
  network.can_delay = make_slow()
end

-- random, so that several runs can use one machine at the same time
local loopback = ('127.%d.%d.'):format(math.random(254), math.random(254))

function network.address(i) return network.own and ('10.7.%d.2'):format(i) or loopback .. i end

--- Returns a prefix with which a shell command runs in the network of node i.
function network.command_prefix(i) return network.own and ('ip netns exec n%d '):format(i) or '' end

--- Drops all packets from node `from` to node `to` until heal().
function network.cut(from, to)
  sh('ip rule add pref 200 from %s to %s lookup %d', network.address(from), network.address(to), HOLE)
end

--- Delays all packets between nodes by about DELAY_MS in each direction, until heal(). Does not delay those of clients.
function network.slow_down()
  for i = 1, 4 do sh('ip rule add pref 300 from %s lookup %d', network.address(i), SLOW) end
end

-- Returns how many packets a device has received and sent so far. All packets that are sent through `hole` are lost.
-- Those that are received from `slow` have been delayed.
local function packets(device)
  local counts = sh([[awk '$1 == "%s:" { print $3, $11 }' /proc/net/dev]], device)
  return tonumber(counts:match '^%d+'), tonumber(counts:match '%d+$')
end
local function dropped() return select(2, packets 'hole') end
local function delayed() return network.can_delay and packets 'slow' or 0 end
local dropped_before, delayed_before = 0, 0

--- Ends all cuts and delays.
function network.heal()
  if not network.own then return end
  for _, routing_table in ipairs { HOLE, SLOW } do sh('while ip rule del lookup %d 2>/dev/null; do :; done', routing_table) end
  dropped_before, delayed_before = dropped(), delayed()
end

--- Returns the number of packets that were dropped since the last heal().
function network.lost() return dropped() - dropped_before end

--- Returns the number of packets that were delayed since the last heal().
function network.delayed() return delayed() - delayed_before end

return network
