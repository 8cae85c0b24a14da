-- A network device that delays each packet by MS / 2 to MS * 3 / 2 milliseconds, and keeps the order of packets. (tc
-- with netem does the same, but some kernels lack it.)
--
--   luajit delay.lua DEVICE MS       creates the device and runs until its standard input is closed
local ffi = require 'ffi'
ffi.cdef [[
struct delay_time { long s, ns; };
struct delay_poll { int fd; short events, revents; };
struct delay_device { char name[16]; short flags; char rest[22]; };
int clock_gettime(int, struct delay_time *);
int poll(struct delay_poll *, unsigned long, int);
int open(const char *, int, ...);
int ioctl(int, unsigned long, ...);
long read(int, void *, size_t);
long write(int, const void *, size_t);
]]
local RDWR_NONBLOCK, TUNSETIFF, TUN_WITHOUT_HEADER, POLLIN, PACKET_MAX = 0x802, 0x400454ca, 0x1001, 1, 65536

local name, ms = arg[1], tonumber(arg[2])
local fd = ffi.C.open('/dev/net/tun', RDWR_NONBLOCK)
local device = ffi.new('struct delay_device', name, TUN_WITHOUT_HEADER)
assert(fd >= 0 and ffi.C.ioctl(fd, TUNSETIFF, device) == 0, 'no such device can be created here')

local time = ffi.new 'struct delay_time'
local function now_ms()
  ffi.C.clock_gettime(1, time) -- 1: CLOCK_MONOTONIC
  return tonumber(time.s) * 1000 + tonumber(time.ns) / 1e6
end

local packets, first, last = {}, 1, 0 -- the waiting packets are packets[first] to packets[last]
-- `ready`: what poll() waits for: the end of the standard input, and packets
local buffer, ready = ffi.new('char[?]', PACKET_MAX), ffi.new('struct delay_poll[2]', { { 0, 0 }, { fd, POLLIN } })

-- Reads all packets that have arrived, and chooses when each is passed on.
local function receive()
  local size = tonumber(ffi.C.read(fd, buffer, PACKET_MAX))
  while size > 0 do
    local due = now_ms() + ms * (0.5 + math.random())
    if first <= last then due = math.max(due, packets[last].due) end
    last = last + 1
    packets[last] = { due = due, bytes = ffi.string(buffer, size) }
    size = tonumber(ffi.C.read(fd, buffer, PACKET_MAX))
  end
end

-- Passes on the packets that are due. Returns the milliseconds until the next packet is due; -1: none waits.
local function send()
  while first <= last do
    local packet, now = packets[first], now_ms()
    if packet.due > now then return math.ceil(packet.due - now) end
    ffi.C.write(fd, packet.bytes, #packet.bytes)
    packets[first] = nil
    first = first + 1
  end
  return -1
end

repeat
  ffi.C.poll(ready, 2, send())
  receive()
until ready[0].revents ~= 0 -- the standard input is closed
