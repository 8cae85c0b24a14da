-- The generated part of docs/reference/limits.md, for tools/manual.lua. Its numbers come from the sources:
--
--   {count NAME}, {size NAME}   the constant of that name in SOURCES, as a number or as bytes
--   {days NAME}                 the same for a time; its name ends in _S or has _MS_
--   {option NAME}               the default of an option in config/schema.lua, and the option's name
--
-- Write FILE:NAME if several sources have the name.
-- luacheck: no max string line length

local SOURCES = {
  'lua/redis/heads.lua', 'lua/redis/lcs.lua', 'lua/redis/server.lua', 'lua/redis/stage.lua', 'lua/redis/bits.lua',
  'lua/redis/functions.lua', 'lua/redis/library.lua', 'lua/redis/questions.lua',
  'lua/redis/packed.lua', 'lua/app/tables/schema.lua', 'lua/app/jobs/record.lua', 'lua/app/procedures/job.lua',
  'runtime/txn/draft_trace.h', 'runtime/node/monitoring/day.h',
  'runtime/assert/assertion.h', 'runtime/base/mode.h', 'runtime/base/password.h', 'runtime/base/txn_wire.h',
  'runtime/config/config.h', 'runtime/net/frame.h', 'runtime/node/buckets/sharding.h', 'runtime/node/http/data_request.c',
  'runtime/node/http/http_int.h', 'runtime/base/value.h', 'runtime/node/redis/resp.h',
  'runtime/node/redis/census.c', 'runtime/node/redis/events.c', 'runtime/node/redis/trace.c', 'runtime/node/redis/pubsub.c',
  'runtime/node/redis/run.c', 'runtime/pd/plan/rules.h', 'runtime/pd/records/audit.h', 'runtime/pd/records/flags.h',
  'runtime/pd/records/replica_counts.h', 'runtime/pd/records/revisions.h', 'runtime/pd/records/revoked.h',
  'runtime/pd/records/store_record.h', 'runtime/pd/records/tokens.h', 'runtime/pd/records/user_record.h',
  'runtime/script/app/app.c', 'runtime/script/app/app.h', 'runtime/script/app/globals.c', 'runtime/script/merge.c',
  'runtime/script/merge.h', 'runtime/script/policy/sources.h', 'runtime/script/shard.c', 'runtime/script/shard.h',
  'runtime/storage/apply/command.h', 'runtime/storage/layout.h', 'runtime/storage/apply/namespaces.h', 'runtime/txn/draft.h',
  'runtime/txn/row.h', 'runtime/txn/step.h', 'runtime/txn/limits.h', 'runtime/storage/apply/results.h',
}

local TEXT = [[
## Keys and values

| what | at most |
|---|---|
| a key | {size COMMAND_KEY_MAX}; it may not be empty. In a `hash` namespace 2 bytes less. [Redis keys](#redis) are shorter |
| a value | {size COMMAND_VALUE_MAX} |
| a value in a `txn` namespace, also outside a transaction | {size TXN_VALUE_MAX} |
| a batch | {count COMMAND_COUNT_MAX} writes and {size COMMAND_ENTRY_MAX}. In a `hash` namespace each write counts a few bytes more |
| rows in a page of a scan | {option region.scan_rows_max} |
| size of a page of a scan | {option region.scan_bytes_max} |
| a request or response | {size NET_FRAME_MAX} |
| a time to live, or the delay of a timer | {days TXN_TTL_MS_MAX} |

## Namespaces

| what | at most |
|---|---|
| namespaces of a cluster | {count NAMESPACES_MAX}; with all that were ever dropped, {count NAMESPACES_EVER_MAX} |
| a name | {size LAYOUT_NAME_MAX} |
| `--retention`, and so the [history](snapshots.md) | {days MODE_RETENTION_MAX_S} |
| buckets times [slots](hash.md#slots) of a `hash` namespace | {count MODE_HASH_SLOTS_MAX} |
| shards times slots of an `assertion` namespace | {count MODE_ASSERTION_SLOTS_MAX} |
| namespaces with a [shard function](hash.md#shard-functions) | {count SHARDING_FUNCTIONS_MAX} |
| a shard function | a file of {size SCRIPT_SHARD_TEXT_MAX}; for one call {count shard.c:INSTRUCTIONS} instructions and a result of {size SCRIPT_SHARD_RESULT_MAX} |
| a [merge function](eventual.md#merge-functions) | a file of {size SCRIPT_MERGE_TEXT_MAX}, and 256 KiB for those of all namespaces; for one call {count merge.c:INSTRUCTIONS} instructions and {size merge.c:MEMORY} |
| a merged value | 300 bytes less than any other value |
| [pending writes](eventual.md#pending-writes) of a store | {option region.uncommitted_bytes_max} |
| a batch in an `eventual` namespace | the same, and 12 MiB. A write counts about 65 bytes more, and a put counts with its merged value |
| an [assertion](assertions.md) | subject {size ASSERTION_SUBJECT_MAX}, predicate {size ASSERTION_PREDICATE_MAX}, object {size ASSERTION_OBJECT_MAX}, payload {size ASSERTION_PAYLOAD_MAX}. It supersedes up to {count ASSERTION_SUPERSEDES_MAX} others |

## Transactions

A [transaction](transactions.md) beyond a limit gets `TOO_LARGE`. Each get, each condition and each page of a scan (up
to 1,000 rows of one region) counts as a *check*. The lower limits hold until an upgrade from 0.3 is finalized.

| what | at most | before cluster version 4 | name in `Status.limit` |
|---|---|---|---|
| written keys | {count TXN_WRITES_MAX} | {count TXN_OLD_COUNT_MAX} | `txn_writes_max` |
| checks | {count TXN_CHECKS_MAX} | {count TXN_OLD_COUNT_MAX} | `txn_checks_max` |
| the whole commit | {size TXN_BYTES_MAX} | {size TXN_OLD_BYTES_MAX} | `txn_bytes_max` |
| the written keys, 2 more bytes for each, and the largest written value | {size TXN_KEY_BYTES_MAX} | {size TXN_OLD_KEY_BYTES_MAX}, for the keys alone | `txn_key_bytes_max` |
| a value | [as above](#keys-and-values) | | `txn_value_max` |
| a time to live | [as above](#keys-and-values) | | `ttl_ms_max` |
| different leases | {count TXN_LEASES_MAX} | | `txn_leases_max` |
| the present values of the keys that it locks, touches or gives an expiry, in one region | {size TXN_REWRITE_BYTES_MAX} | | |
| its part for one region | one log entry: {size COMMAND_ENTRY_MAX}, or a little less than `storage.segment_bytes` | | |
| memory of one attempt in the client | 64 MiB | | |
| duration of one attempt | the namespace's `--retention` | | |

## Procedures

These hold for one call of a [procedure](procedures.md). With `FCALL` it has the [budget](#budget-of-a-redis-command), the
arguments and the reply of a Redis command instead.

| what | at most | error |
|---|---|---|
| Lua instructions; 16 allocated bytes count as one, and built-in functions count their work | {option procedures.instructions} | `CALL_OVER_BUDGET` |
| CPU time without reads; not checked in specs | {count INSTRUCTION_NS} ns for each allowed instruction, but at least 1 s | `CALL_OVER_BUDGET` |
| memory of the app's Lua state | {option procedures.memory_bytes} | `CALL_OVER_BUDGET` |
| rows read | {option procedures.rows} | `CALL_OVER_BUDGET` |
| their bytes, with the old values of written keys | half of the memory | `CALL_OVER_BUDGET` |
| keys written, scheduled or cancelled | {option procedures.writes} | `TOO_LARGE` |
| bytes written, and 64 more for each key | {option procedures.write_bytes} | `TOO_LARGE` |
| before cluster version 5: the written keys, 2 more bytes for each, and the largest value | {size TXN_DRAFT_KEY_BYTES_MAX} | `TOO_LARGE` |
| a timer's arguments, with its procedure's name | {size TXN_TIMER_CALL_MAX} | `TOO_LARGE` |
| the `args` of a [job](app-jobs.md), also after `each` has changed them | {size ARGS_BYTES_MAX} | `CALL_FAILED` |
| rows that a step of a job reads for `each` | {size job.lua:STEP_BYTES}, and the row that exceeds them | none: the next step goes on |
| size of the arguments | {size SCRIPT_APP_VALUES_MAX} | `TOO_LARGE` |
| number of arguments; levels of tables in them | {count ARGUMENTS_MAX}; 31 | `INVALID_ARGUMENT` |
| size of the results; levels of tables in them | {size SCRIPT_APP_VALUES_MAX}; 31 | `CALL_FAILED` |
| time for which results are [kept for a repeat](procedures.md#guarantees), unless the client acknowledges them | {count TXN_KEEP_S} s | `RESULT_LOST` is possible after that. The call was done |
| results that a region keeps at a time, each counted as {size RESULTS_WEIGHT_MIN} to {size TXN_OLD_REPLY_MAX} | {size TXN_KEEP_BYTES}, and a quarter more for small ones | `SERVER_IS_BUSY`: nothing was done, and the client tries again |
| results that are kept of a call that writes nothing, and of any call before cluster version 5 | {size TXN_RESULT_MAX} | `RESULT_LOST`, if the first response is lost |
| lines of `log()` | {size LOG_BYTES_MAX} | none: the rest is dropped |
| duration of one try of a large call, or of one over regions | the namespace's `--retention` | `RESOURCE_EXHAUSTED`, after three such tries |
| [tables](tables.md) of an app; their fields; their indexes | {count TABLES_MAX}; {count schema.lua:FIELDS_MAX}; {count INDEXES_MAX} | the app does not load |
| a row of a table; the key of a row or of an index entry | {size TXN_VALUE_MAX}; {size COMMAND_KEY_MAX} | `CALL_FAILED` |
| a procedure's name | {size SCRIPT_APP_NAME_MAX} | `INVALID_ARGUMENT` |
| waiting calls on a node | {option procedures.waiters} | `RESOURCE_EXHAUSTED` |
| in a [trace](tracing.md): reads, and writes; bytes of a key; of a value | {count TXN_TRACE_ITEMS}; {count TXN_TRACE_KEY_BYTES}; {count TXN_TRACE_VALUE_BYTES} | the rest is left out |
| in a trace: bytes of a map in MessagePack that is shown as JSON; of that JSON | {count TXN_TRACE_MAP_BYTES}; {count TXN_TRACE_JSON_BYTES} | it is shown as bytes; the rest is left out |

## Redis

A [Redis command](redis.md) beyond a limit writes nothing, and its error names the limit.

| what | at most |
|---|---|
| the key of a string | {size STRING_KEY_MAX} |
| the key of any other type | {size heads.lua:KEY_MAX} |
| an element, or an entry of a stream | 14.5 MiB. Before cluster version 5: {size TXN_VALUE_MAX} |
| a hash or set that is [one row](redis.md#what-costs-more) | {count PACKED_COUNT_MAX} elements and {size PACKED_BYTES_MAX}, with 2 bytes more for each. Fields of up to 256 bytes. The bytes 254 and 255, which UTF-8 lacks, need rows |
| a string that grows by `APPEND` or `SETRANGE` | {size RESP_BULK_MAX} |
| a command or a `MULTI` block, as it is sent | 14.5 MiB, and a quarter of `redis.memory_bytes` |
| a reply | its [budget](#budget-of-a-redis-command). Above {size SCRIPT_APP_REDIS_VALUES_MAX} also a quarter of `redis.memory_bytes` on the client's node, and half of the leader's [memory for requests](memory.md) |
| the work of a command, block or script | its [budget](#budget-of-a-redis-command) |
| the writes of a command outside of blocks and scripts | more than its budget, because it works [in steps](redis.md#what-costs-more), for `SET`, `RENAME`, `COPY`, `LREM`, `LTRIM` and the `STORE` commands. Also for `RPUSH`, `LPUSH`, `HSET` and changes of sets and sorted sets, if the key then has at most {count REWRITE_MAX} elements, and no fields that expire |
| the offset of a bit | {count OFFSET_MAX} |
| the sources of `BITOP` together, for `NOT` with their zeros; the members that a geo search reads, whatever its radius | what the [budget](#budget-of-a-redis-command) lets it read |
| the name of a library or function | {size FUNCTION_NAME_MAX} |
| the libraries of a database, with the names and descriptions of their functions | {size LIBRARIES_BYTES_MAX}, and {count FUNCTIONS_MAX} functions |
| different calls of `PUBSUB` in a script | {count QUESTIONS_MAX} |
| the time at which a field of a hash expires | 2^46 - 1 milliseconds since 1970, as in Redis |
| `LCS`: the product of the two lengths | {count CELLS_MAX} |
| the name of a channel | {size CHANNEL_MAX} |
| patterns of `PSUBSCRIBE`, of one user on a node | 32,768. They share 4 million comparisons of bytes for each message. The subscribers of a pattern that exceeds its share are disconnected; one like `jobs:*` costs only its length |
| `PUBSUB CHANNELS` | 16 million comparisons on each node |
| keyspace notifications | {size SCRIPT_APP_EVENTS_BYTES} of keys and names for a command, block or script; {size EVENTS_BUFFER_BYTES} that wait for one node, or there for the subscribers of one user. Beyond that some are dropped, but the writes are done |
| a pattern, for a keyspace notification | its share, and at most {count EVENT_STEPS} comparisons; beyond that its subscribers are disconnected |
| rows that a store reads for the keys in `INFO` | {count CENSUS_ROWS} at once, and {count CENSUS_ROWS_PER_S} a second |
| `SLOWLOG` | {count SLOWLOG_MAX} entries, with {count SLOW_ARGUMENTS} arguments of {size SLOW_ARGUMENT_BYTES} |
| a line of `MONITOR` | {count MONITOR_ARGUMENTS} arguments of {size MONITOR_ARGUMENT_BYTES} |
| connections of a node | {option redis.connections_max}, if the memory and the open files [suffice](redis.md#many-clients-and-users) |
| memory of all connections | `redis.memory_bytes`, which [users share](redis.md#many-clients-and-users) |
| cached scripts | a quarter of `redis.memory_bytes` |

### Budget of a Redis command

A command, a `MULTI` block, a script and the procedure of an `FCALL` have this budget, in one region or many. It grows in
proportion with the node's `memory_bytes`, up to 4 GiB. Where an option for [procedures](#procedures) allows more, that
counts.

| `memory_bytes` | 64 MiB | 512 MiB, the default | 4 GiB and more |
|---|---|---|---|
| rows written. A member of a sorted set or a larger set has two rows, a field that expires four, and each collection one of its own. A large sorted set has a few for its counts | 12,500 | {count SCRIPT_APP_REDIS_WRITES} | 1,000,000 |
| their bytes, with keys and 64 more for each | 21 MiB | 32 MiB | 142 MiB |
| rows read | 250,000 | {count SCRIPT_APP_REDIS_READS} | 5,000,000 |
| their bytes, with the old values of written rows | 16 MiB | 95 MiB | 953 MiB |
| Lua instructions | 100,000,000 | {count SCRIPT_APP_REDIS_INSTRUCTIONS} | 3,000,000,000 |
| memory of Lua | 32 MiB | 128 MiB | 1 GiB |
| its reply | {size SCRIPT_APP_REDIS_VALUES_MAX} | 16 MiB | {size TXN_REPLY_MAX} |

Before cluster version 5 it writes at most {count TXN_DRAFT_KEYS_MAX} rows and {size TXN_DRAFT_BYTES_MAX}. Before version 6 a reply has at most {size SCRIPT_APP_REDIS_VALUES_MAX}.

## Watches

| what | at most | beyond it |
|---|---|---|
| waiting [watches](watch.md) on a node; a watch counts once for each of its regions that the node leads | {option watch.polls_max} | `RESOURCE_EXHAUSTED` |
| waiting watches on one connection | half of `limits.inflight_max`; 512 from a gateway to a store | the others ask every 200 ms |

## HTTP

| what | at most |
|---|---|
| the body of a request to the [HTTP API](http.md) | {size http_int.h:BODY_MAX} |
| the body of a transaction | {size TXN_BODY_MAX} |
| what a transaction reads | {count data_request.c:READS_MAX} keys and ranges, and 4 MiB |
| members of an object in the arguments of a call | {count CALL_KEYS_MAX} |
| `wait` of a watch or a call | 60 s |
| an `Idempotency-Key` | counts for 24 hours |
| URL and headers | {option http.head_bytes_max} |
| connections and watches | [depend on the memory](http.md#behind-a-load-balancer) |

## Policies and apps

| what | at most |
|---|---|
| a [policy folder](policy-folders.md) | {count SCRIPT_FILES_MAX} scripts in {count SCRIPT_FOLDERS_MAX} levels of subfolders, with {size SCRIPT_FILE_MAX} each and {size SCRIPT_BUNDLE_MAX} in all |
| a pushed policy or [app](apps.md) | {size PD_REVISION_BYTES_MAX} |
| revisions that are kept of each | {count PD_REVISIONS_KEPT} |
| the [day of load](load.md#a-day-of-load) on a node; beyond it, the oldest hours are dropped | {size DAY_BYTES_MAX}, and a sixteenth of `memory_bytes` |
| its ranges of keys | {count DAY_BANDS} |
| regions of a cluster whose places it records | {count DAY_LAYOUT_REGIONS} |
| the table of [hard rules](policies.md) | {size PD_RULES_BYTES_MAX} |
| Lua instructions of one run of a policy | {option policy.instructions} |
| memory of a policy | {option policy.memory_bytes} |

## Clusters

No constant limits the number of stores or regions, or the amount of data.
[Why Flotilla](../why-flotilla.md#how-it-has-been-tested) says which sizes have been tested.

| what | at most |
|---|---|
| voting replicas of a region | {count PD_REPLICAS_MAX} |
| stores that a config names as the founders of a cluster | {count CONFIG_STORES_MAX} |
| stores on one machine (`machine.stores`) | {count CONFIG_MACHINE_STORES_MAX} |
| labels of a store | {count PD_LABELS_MAX} |
| flags of a store, besides `maintenance` | {count PD_FLAGS_MAX} |
| difference between the clocks of two nodes | {option hlc.max_offset_ms} |
| connections of a node | {option limits.connections_max} |
| unanswered requests of a connection | {option limits.inflight_max}. [The wire protocol](wire.md#limits) says what a busy node does |

## Users

[Users](users.md#limits-of-memory-and-time) also says how much memory and time a node gives to each kind of peer.

| what | at most |
|---|---|
| all users with their rights | {size PD_USERS_BYTES_MAX}: about a thousand users, or 450 with passwords |
| rights to keys of one user | {count PD_GRANTS_MAX} |
| a password | {size PASSWORD_MAX} |
| join tokens | {count PD_TOKENS_MAX} |
| certificates revoked with `flotilla cert revoke` | {count PD_REVOKED_MAX} |
| entries that the audit log keeps | {count PD_AUDIT_KEPT} |
]]

---Returns the expression that `code`, which is C or Lua, assigns to `name`.
---@param code string
---@param name string
---@return string?
local function definition(code, name)
  for names, values in code:gmatch '\nlocal (%u[%u_, ]*) = ([^\n]*)' do
    local next_value = values:gsub('%-%-.*', ''):gmatch '[^,]+'
    for each in names:gmatch '[%u_]+' do
      local value = next_value()
      if each == name then return value end
    end
  end
  return code:match('#define ' .. name .. ' +([^\n]+)') or code:match('[%s,]' .. name .. ' =([^=,;}][^,;}]*)')
end

---@param sources table<string, string> the code of each file, by its name
---@param reference string NAME or FILE:NAME
---@return number
local function constant(sources, reference)
  local only, name = reference:match '^(.-):?([%u_]+)$'
  local found = {}
  for file, code in pairs(sources) do
    if only == '' or only == file then found[#found + 1] = definition(code, name) end
  end
  assert(#found == 1, ('tools/limits.lua: %d of its sources define %s'):format(#found, reference))
  local expression = found[1]:gsub('UINT64_C', ''):gsub('<<', '* 2 ^'):gsub('%u[%u_]+', function(other)
    return ('%d'):format(constant(sources, other))
  end)
  return assert(loadstring('return ' .. expression))()
end

---@param number number
---@return string
local function count(number)
  return (('%d'):format(number):reverse():gsub('%d%d%d', '%0,'):reverse():gsub('^,', ''))
end

---@param bytes number
---@return string
local function size(bytes)
  if bytes % 2 ^ 20 == 0 then return count(bytes / 2 ^ 20) .. ' MiB' end
  if bytes % 2 ^ 10 == 0 then return count(bytes / 2 ^ 10) .. ' KiB' end
  return count(bytes) .. ' bytes'
end

---@param options table[] those of config/schema.lua
---@param path string
---@return string
local function option(options, path)
  ---@type table
  local found = { options = options }
  for name in path:gmatch '[^.]+' do
    local child
    for _, each in ipairs(found.options) do child = each.name == name and each or child end
    found = assert(child, 'tools/limits.lua: there is no option ' .. path)
  end
  local default = found.default
  return ('%s (`%s`)'):format(type(default) == 'number' and count(default) or default:gsub('%f[%a]', ' '), path)
end

---@param root string the source tree
---@param read fun(path: string): string
---@return string
return function(root, read)
  local sources, options = {}, dofile(root .. '/config/schema.lua')
  for _, path in ipairs(SOURCES) do sources[path:match '[^/]*$'] = read(root .. '/' .. path):gsub('/%*.-%*/', '') end
  return (TEXT:gsub('{(%l+) ([%w_.:]+)}', function(kind, name)
    if kind == 'option' then return option(options, name) end
    local value = constant(sources, name)
    if kind == 'days' then return count(value / (name:find '_MS_' and 86400000 or 86400)) .. ' days' end
    return ({ count = count, size = size })[kind](value)
  end))
end
