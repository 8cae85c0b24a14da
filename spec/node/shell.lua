-- Runs commands, reads and writes files, waits, and sends signals to processes.
local ffi = require 'ffi'
ffi.cdef [[
struct shell_time { long s, ns; };
int clock_gettime(int, struct shell_time *);
int poll(void *, unsigned long, int);
int kill(int, int);
]]

local shell = {}

--- Runs a command and returns its output. Raises an error with the output if the command fails. With further
--- arguments, `command` is a format string for them.
function shell.run(command, ...)
  command = select('#', ...) > 0 and command:format(...) or command
  -- Not os.execute(): its child would keep our pipes to the processes of load.lua open, and these end only when their
  -- pipes close. A child of io.popen() does not inherit the pipes of earlier io.popen() calls.
  local pipe = assert(io.popen(('{ %s\n} 2>&1; echo " $?"'):format(command)))
  local out, code = pipe:read('*a'):match '^(.-)%s*(%d+)%s*$'
  pipe:close()
  return code == '0' and out or error(('%s\n%s (exit code %s)'):format(command, out, code), 2)
end

function shell.read(path)
  local file = io.open(path, 'rb')
  local text = file and file:read '*a' or ''
  if file then file:close() end
  return text
end

function shell.write(path, text)
  local file = assert(io.open(path, 'r+b') or io.open(path, 'wb')) -- in place: a process may have mapped the file
  assert(file:write(text))
  file:close()
end

local time = ffi.new 'struct shell_time'
function shell.now() -- seconds
  ffi.C.clock_gettime(1, time) -- 1: CLOCK_MONOTONIC
  return tonumber(time.s) + tonumber(time.ns) / 1e9
end

function shell.sleep(seconds) ffi.C.poll(nil, 0, seconds * 1000) end

--- Waits until test() returns a true value. Returns this value, and the seconds that it took. After `limit`
--- seconds, raises an error that names `what`.
function shell.await(limit, what, test)
  local began = shell.now()
  while true do
    local answer = test()
    if answer then return answer, shell.now() - began end
    if shell.now() - began > limit then error(('%s: not within %d s'):format(what, limit), 2) end
    shell.sleep(0.02)
  end
end

function shell.kill(pid, signal) ffi.C.kill(pid, signal) end

--- Returns the letter of a process's state in /proc, such as 'T' for stopped; nil if the process has ended.
function shell.state(pid)
  local state, rest = shell.read(('/proc/%d/stat'):format(pid)):match '%) (%a) (.*)'
  -- A killed process is a zombie (Z) as soon as its first thread has ended. Its files stay open and locked until the
  -- last thread has ended, too.
  local threads = tonumber((rest or ''):match(('%S+ '):rep(16) .. '(%d+)')) -- the 17th field after the state
  return (state ~= 'Z' or (threads or 0) > 1) and state or nil
end

return shell
