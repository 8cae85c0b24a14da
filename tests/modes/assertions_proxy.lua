-- Runs a command against a proxy that changes its requests, so that the node answers another question.
--
--   luajit assertions_proxy.lua PORT FROM TO COMMAND...
--
-- PORT is that of the node on 127.0.0.1. FROM and TO are texts of the same length, or ids of assertions. The command
-- finds the proxy in $FLOTILLA_ENDPOINT. Exits with the code of the command.
local ffi, bit = require 'ffi', require 'bit'
ffi.cdef [[
struct proxy_address { uint16_t family; uint8_t port[2], host[4], zero[8]; };
struct proxy_poll { int fd; short events, revents; };
int socket(int, int, int), listen(int, int), accept(int, void *, void *), close(int), fork(void);
int bind(int, void *, unsigned), connect(int, void *, unsigned), getsockname(int, void *, unsigned *);
int poll(struct proxy_poll *, unsigned long, int), waitpid(int, int *, int);
int setenv(const char *, const char *, int), execv(const char *, const char **);
long recv(int, void *, size_t, int), send(int, const void *, size_t, int);
]]
local C = ffi.C
local AF_INET, SOCK_STREAM, POLLIN, WNOHANG, MSG_WAITALL, MSG_NOSIGNAL = 2, 1, 1, 1, 0x100, 0x4000
local CHECKSUM_AT = 24 -- in a frame (docs/reference/wire.md)

local function loopback(port) return ffi.new('struct proxy_address', AF_INET, { bit.rshift(port, 8), port % 256 }, { 127, 0, 0, 1 }) end
-- An assertion id (66 hex digits) is sent as 33 bytes. Any other text is sent as it is.
local function bytes_of(text) return #text == 66 and text:gsub('..', function(x) return string.char(tonumber(x, 16)) end) or text end
local from, to = bytes_of(arg[2]), bytes_of(arg[3])

local function crc32c(bytes)
  local crc = -1
  for i = 1, #bytes do
    crc = bit.bxor(crc, bytes:byte(i))
    for _ = 1, 8 do crc = bit.bxor(bit.rshift(crc, 1), bit.band(-bit.band(crc, 1), 0x82f63b78)) end
  end
  return ffi.string(ffi.new('int32_t[1]', bit.bnot(crc)), 4)
end

-- Returns the frame with `to` in place of `from`, and with a new checksum.
local function changed(frame)
  -- the parts before and after the 4 bytes of the checksum
  local head, body = frame:sub(1, CHECKSUM_AT), frame:sub(CHECKSUM_AT + 5)
  local first, last = body:find(from, 1, true)
  if first then body = body:sub(1, first - 1) .. to .. body:sub(last + 1) end
  return head .. crc32c(head .. '\0\0\0\0' .. body) .. body
end

-- Copies one frame from the socket `source` to `target`. If `change` is given, sends change(frame) instead. Returns
-- false if the connection has ended.
local function forward(source, target, change)
  local length = ffi.new 'uint32_t[1]'
  if C.recv(source, length, 4, MSG_WAITALL) ~= 4 then return false end
  local rest = ffi.new('char[?]', length[0])
  if C.recv(source, rest, length[0], MSG_WAITALL) ~= length[0] then return false end
  local frame = ffi.string(length, 4) .. ffi.string(rest, length[0])
  return C.send(target, change and change(frame) or frame, #frame, MSG_NOSIGNAL) == #frame
end

-- Waits up to 5 ms for input.
local function is_readable(fd) return C.poll(ffi.new('struct proxy_poll', fd, POLLIN), 1, 5) > 0 end

-- Connects a client to the node, until one of them closes its connection.
local function serve(client)
  local node = C.socket(AF_INET, SOCK_STREAM, 0)
  local open = C.connect(node, loopback(tonumber(arg[1])), 16) == 0
  while open do
    open = (not is_readable(client) or forward(client, node, changed)) and (not is_readable(node) or forward(node, client))
  end
  C.close(node)
  C.close(client)
end

local listener, address = C.socket(AF_INET, SOCK_STREAM, 0), loopback(0)
assert(C.bind(listener, address, 16) == 0 and C.listen(listener, 4) == 0, 'could not listen')
assert(C.getsockname(listener, address, ffi.new('unsigned[1]', 16)) == 0)
C.setenv('FLOTILLA_ENDPOINT', '127.0.0.1:' .. address.port[0] * 256 + address.port[1], 1)

local pid, status = C.fork(), ffi.new 'int[1]'
assert(pid >= 0, 'could not start the command')
if pid == 0 then
  local words = ffi.new('const char *[?]', #arg - 2) -- ends with NULL
  for i = 4, #arg do words[i - 4] = arg[i] end
  C.execv(arg[4], words)
  os.exit(127)
end
while C.waitpid(pid, status, WNOHANG) == 0 do
  if is_readable(listener) then serve(C.accept(listener, nil, nil)) end
end
-- the exit code of the command (WEXITSTATUS), or 128 if a signal has ended it
os.exit(status[0] % 256 == 0 and status[0] / 256 or 128)
