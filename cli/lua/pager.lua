-- Shows output that does not fit on the terminal with $PAGER, by default less. An empty $PAGER turns that off.

local cli = require 'cli'
local ffi = require 'ffi'
local posix = require 'posix'

ffi.cdef [[
int memfd_create(const char *name, unsigned flags), fcntl(int fd, int command, ...), ioctl(int fd, unsigned long request, ...);
int system(const char *command);
long lseek(int fd, long offset, int whence), pread(int fd, void *to, size_t size, long offset);
]]

local C = posix.C
local STDIN, STDOUT, SEEK_SET, SEEK_CUR, MFD_CLOEXEC, F_DUPFD_CLOEXEC, TIOCGWINSZ = 0, 1, 0, 1, 1, 1030, 0x5413
local DEFAULT = 'command -v less >/dev/null && less -X' -- -X: the text stays on the screen afterwards

--- Calls f(...) while a standard stream is `file`.
---@param stream integer
---@param file integer
---@param f function
---@return any  the result of f
local function redirected(stream, file, f, ...)
  local original = C.fcntl(stream, F_DUPFD_CLOEXEC, ffi.new('int', 0))
  C.dup2(file, stream)
  return cli.finally(function()
    cli.write '' -- flushes
    C.dup2(original, stream)
    C.close(original)
  end, f, ...)
end

--- Returns true if the text and the next prompt fit on the terminal, or if its size is not known.
---@param text string
---@return boolean
local function fits(text)
  local size = ffi.new 'unsigned short[4]'
  if C.ioctl(STDOUT, TIOCGWINSZ, size) ~= 0 or size[0] == 0 or size[1] == 0 then return true end
  local rows_left, columns = size[0], size[1]
  for line in text:gmatch '([^\n]*)\n?' do -- the last match is empty, and stands for the prompt
    rows_left = rows_left - math.max(1, math.ceil(#line:gsub('[\128-\191]', '') / columns))
    if rows_left < 0 then return false end
  end
  return true
end

--- Runs the pager, and waits until the user has left it. Ctrl-C is for the pager: system() and the shell ignore it.
---@param file integer
---@return boolean  false: there is no pager, or it has failed before it has read anything
local function run_pager(file)
  local command = posix.variable 'PAGER' or posix.variable 'TERM' ~= 'dumb' and DEFAULT or ''
  if not command:find '%S' then return false end
  C.lseek(file, 0, SEEK_SET)
  local status = redirected(STDIN, file, C.system, 'trap : INT QUIT; ' .. command)
  return status == 0 or tonumber(C.lseek(file, 0, SEEK_CUR)) > 0
end

--- Shows what `write` prints, also if it then fails.
---@param write fun(): any
---@return any  the result of write
return function(write)
  local file = C.memfd_create('output', MFD_CLOEXEC)
  if file < 0 then return write() end
  return cli.finally(function()
    local length = tonumber(C.lseek(file, 0, SEEK_CUR))
    local bytes = ffi.new('char[?]', length)
    local text = ffi.string(bytes, math.max(0, tonumber(C.pread(file, bytes, length, 0))))
    if fits(text) or not run_pager(file) then cli.write(text) end
    C.close(file)
  end, redirected, STDOUT, file, write)
end
