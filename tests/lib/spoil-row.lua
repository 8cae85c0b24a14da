-- Changes the value of a raw key of the default namespace in a stopped store, with valid checksums and no log entry.
--
--   luajit tests/lib/spoil-row.lua DATA_DIR KEY VALUE
local ffi = require 'ffi'
ffi.cdef [[
void *rocksdb_options_create(void);
void *rocksdb_writeoptions_create(void);
void *rocksdb_flushoptions_create(void);
void rocksdb_writeoptions_disable_WAL(void *options, int disable);
char **rocksdb_list_column_families(void *options, const char *path, size_t *count, char **error);
void *rocksdb_open_column_families(void *options, const char *path, int count, char **names, void **family_options,
  void **families, char **error);
void rocksdb_put(void *db, void *options, const char *key, size_t key_len, const char *value, size_t len, char **error);
void rocksdb_flush(void *db, void *options, char **error);
void rocksdb_column_family_handle_destroy(void *family);
void rocksdb_close(void *db);
]]
local rocks = ffi.load 'rocksdb'
local path, key, value = arg[1] .. '/db', '\0\0\0\1' .. arg[2], arg[3]
local err = ffi.new 'char *[1]'

---@generic T
---@param result T of a call that was given `err`
---@return T
local function checked(result)
  if err[0] ~= nil then error(ffi.string(err[0])) end
  return result
end

local options, found = rocks.rocksdb_options_create(), ffi.new 'size_t[1]'
local names = checked(rocks.rocksdb_list_column_families(options, path, found, err))
local count = tonumber(found[0])
local each_options, families = ffi.new('void *[?]', count, options), ffi.new('void *[?]', count)
local db = checked(rocks.rocksdb_open_column_families(options, path, count, names, each_options, families, err))
local write_options = rocks.rocksdb_writeoptions_create()
rocks.rocksdb_writeoptions_disable_WAL(write_options, 1)
checked(rocks.rocksdb_put(db, write_options, key, #key, value, #value, err))
checked(rocks.rocksdb_flush(db, rocks.rocksdb_flushoptions_create(), err))
for i = 0, count - 1 do
  rocks.rocksdb_column_family_handle_destroy(families[i])
end
rocks.rocksdb_close(db)
