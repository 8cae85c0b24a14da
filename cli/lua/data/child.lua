-- The command that runs under a lock.
--
--   it runs --> it ends
--      '--> the lock is lost: SIGTERM --> after the grace: SIGKILL

local cli = require 'cli'
local posix = require 'posix'

local child = { POLL_MS = 20 }

--- Sends a signal to a process group (`target` < 0), or to a process and its descendants.
---@param target integer
---@param signal integer
local function signal_all(target, signal)
  local children = posix.read(('/proc/%d/task/%d/children'):format(target, target), 4096)
  posix.C.kill(target, signal)
  for pid in children:gmatch '(%d+) ' do signal_all(tonumber(pid) --[[@as integer]], signal) end
end

--- Waits a moment for a signal, and passes it on. Returns true if it may end the command.
---@param target integer
---@return boolean
local function pass_signal(target)
  local signal = cli.primitive('next_signal', { ms = child.POLL_MS })
  if not signal or signal.number == posix.SIGCHLD or signal.number == posix.SIGPIPE then return false end
  if signal.number == posix.SIGTSTP then -- the command must not run while nobody renews the lock
    signal_all(target, posix.SIGSTOP)
    posix.C.raise(posix.SIGSTOP)
    signal_all(target, posix.SIGCONT)
    return false
  end
  -- The terminal's signals reach a command in this process group by themselves.
  if target < 0 or not signal.is_from_terminal then signal_all(target, signal.number) end
  return true
end

--- Waits for the command. After a signal it waits for the whole group, because a shell ends at once while its child still
--- cleans up.
---@param target integer  the command, or its process group
---@param holder cli.Holder
---@return integer exit_code
local function supervise(target, holder)
  local polls_left, was_signalled, code = math.floor(holder.grace_ms / child.POLL_MS), false, nil
  while not code or (was_signalled or holder.is_lost) and target < 0 and posix.exists(target) do
    was_signalled = pass_signal(target) or was_signalled
    if holder:notices_loss() then
      signal_all(target, posix.SIGTERM)
    elseif holder.is_lost then
      polls_left = polls_left - 1
      if polls_left == 0 then signal_all(target, posix.SIGKILL) end
    end
    for pid, exit_code in posix.reap do
      if pid == math.abs(target) then code = exit_code end
    end
  end
  return code
end

---@param words string[]
---@param variables string[]  such as 'NAME=value'
---@param holder cli.Holder
---@return integer exit_code
function child.run(words, variables, holder)
  local own_group = not cli.is_interactive() -- in a group of its own, the command could not read from the terminal
  local signals = { posix.SIGCHLD, posix.SIGPIPE, posix.SIGINT, posix.SIGTERM, posix.SIGHUP, posix.SIGQUIT }
  if own_group then signals[#signals + 1] = posix.SIGTSTP end
  local pid = cli.primitive('start_command', { words = words, variables = variables, own_group = own_group, signals = signals })
  local code = supervise(own_group and -pid or pid, holder)
  cli.primitive 'end_command'
  return code
end

return child
