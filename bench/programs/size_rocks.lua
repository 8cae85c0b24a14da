-- Writes the rows of bench/size.sh into RocksDB alone, with the options that a node has saved for its raw keys.
-- Each batch is synced to RocksDB's own log.
--
--   luajit size_rocks.lua NODE_DB NEW_DB CACHE_BYTES COUNT...
--
-- At each COUNT of rows it waits for the compactions, and prints the count, and the CPU microseconds and the written
-- bytes so far. The time for making up the rows is left out, as a node's clients are.
local ffi = require 'ffi'
local rows = require 'size_rows'

ffi.cdef [[
int usleep(unsigned microseconds);
int clock_gettime(int clock, long time[2]);
void *rocksdb_create_default_env(void);
void *rocksdb_cache_create_lru(size_t bytes);
void rocksdb_load_latest_options(const char *path, void *env, bool ignore_unknown, void *cache, void **options,
    size_t *count, const char ***names, void ***family_options, char **error);
void rocksdb_get_options_from_string(void *base, const char *more, void *options, char **error);
void rocksdb_options_set_create_if_missing(void *options, unsigned char on);
void *rocksdb_open_column_families(void *options, const char *path, int count, const char **names,
    void **family_options, void **families, char **error);
void *rocksdb_writeoptions_create(void);
void rocksdb_writeoptions_set_sync(void *options, unsigned char on);
void *rocksdb_writebatch_create(void);
void rocksdb_writebatch_clear(void *batch);
void rocksdb_writebatch_put(void *batch, const char *key, size_t key_len, const char *value, size_t value_len);
void rocksdb_write(void *db, void *options, void *batch, char **error);
int rocksdb_property_int(void *db, const char *name, uint64_t *value);
void rocksdb_column_family_handle_destroy(void *family);
void rocksdb_close(void *db);
]]
local lib = ffi.load 'rocksdb'
local failure = ffi.new 'char *[1]'

local function check_failure()
  if failure[0] ~= nil then error(ffi.string(failure[0]), 2) end
end

---@return ffi.cdata* db
---@return ffi.cdata* family  "default", the first one
local function open()
  local options, families = ffi.new 'void *[1]', ffi.new 'void *[1]'
  local names, family_options = ffi.new 'const char **[1]', ffi.new 'void **[1]'
  lib.rocksdb_load_latest_options(arg[1], lib.rocksdb_create_default_env(), false, lib.rocksdb_cache_create_lru(tonumber(arg[3])),
    options, ffi.new 'size_t[1]', names, family_options, failure)
  check_failure()
  -- The file names the bloom filter without its bits, and RocksDB would go on without one.
  lib.rocksdb_get_options_from_string(family_options[0][0], 'block_based_table_factory={filter_policy=bloomfilter:10}',
    family_options[0][0], failure)
  check_failure()
  lib.rocksdb_options_set_create_if_missing(options[0], 1)
  local db = lib.rocksdb_open_column_families(options[0], arg[2], 1, names[0], family_options[0], families, failure)
  check_failure()
  return db, families[0]
end

---@return number
local function thread_cpu_seconds()
  local CLOCK_THREAD_CPUTIME_ID, time = 3, ffi.new 'long[2]'
  ffi.C.clock_gettime(CLOCK_THREAD_CPUTIME_ID, time)
  return tonumber(time[0]) + tonumber(time[1]) / 1e9
end

---@return string
local function written_bytes()
  local file = assert(io.open '/proc/self/io')
  local text = file:read '*a'
  file:close()
  return text:match '\nwrite_bytes: (%d+)'
end

---@param db ffi.cdata*
local function await_compactions(db)
  local running, calm = ffi.new 'uint64_t[1]', 0
  while calm < 10 do
    ffi.C.usleep(100000)
    calm = calm + 1
    for _, name in ipairs { 'rocksdb.num-running-flushes', 'rocksdb.num-running-compactions' } do
      assert(lib.rocksdb_property_int(db, name, running) == 0, name)
      if running[0] > 0 then calm = 0 end
    end
  end
end

local db, family = open()
local batch, synced = lib.rocksdb_writebatch_create(), lib.rocksdb_writeoptions_create()
local count, own_seconds = 0, os.clock()
lib.rocksdb_writeoptions_set_sync(synced, 1)
io.stdout:setvbuf 'line'
for i = 4, #arg do
  local limit = tonumber(arg[i], 10)
  for start = count, limit - 1, rows.per_batch do
    local began = thread_cpu_seconds()
    lib.rocksdb_writebatch_clear(batch)
    for number = start, math.min(start + rows.per_batch, limit) - 1 do
      local key, value = rows.key(number), rows.value(number)
      lib.rocksdb_writebatch_put(batch, key, #key, value, #value)
    end
    own_seconds = own_seconds + thread_cpu_seconds() - began
    lib.rocksdb_write(db, synced, batch, failure)
    check_failure()
  end
  count = limit
  await_compactions(db)
  print(count, ('%.0f'):format((os.clock() - own_seconds) * 1e6), written_bytes())
end
lib.rocksdb_column_family_handle_destroy(family)
lib.rocksdb_close(db)
