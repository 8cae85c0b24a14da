---@meta
-- Type annotations of what a procedure can use, for editors. A node does not load this file.

--- An integer of 64 bits. The node gives one only where a number would not be exact: beyond 2^53. Equal values are the
--- same object, so == and table keys work. `<` and `==` need such an integer on both sides.
---@class flotilla.I64
---@operator add(flotilla.I64|number): flotilla.I64
---@operator sub(flotilla.I64|number): flotilla.I64
---@operator mul(flotilla.I64|number): flotilla.I64
---@operator div(flotilla.I64|number): flotilla.I64
---@operator mod(number): number
---@operator unm: flotilla.I64
---@operator concat(string): string

---@alias flotilla.Integer integer|flotilla.I64

---@param x string|flotilla.Integer decimal digits, or a whole number within 2^53
---@return flotilla.I64
function i64(x) end

--- Writes a line to the log of the node that runs the call. A table shows its fields.
---@param ... any
function log(...) end

---@class flotilla.Json
---@field null lightuserdata stands for null, also in lists
---@field encode fun(value: any): string
---@field decode fun(text: string): any
json = {}

--- Has the rules of arguments and results. Unlike JSON it takes strings of any bytes.
---@class flotilla.MessagePack
---@field encode fun(value: any): string
---@field decode fun(bytes: string): any
msgpack = {}

--- Runs the commands of Redis, in a namespace of the mode redis. Arguments and results are as in its scripts.
---@class flotilla.Redis
---@field call fun(command: string, ...: string|number|flotilla.I64): any raises an error reply
---@field pcall fun(command: string, ...: string|number|flotilla.I64): any returns it as { err = text }
redis = {}

---@class flotilla.TxLease
---@field key string
---@field token flotilla.Integer

---@class flotilla.TxExpiry at most one of the first three
---@field ttl_ms? integer
---@field expires_ms? integer milliseconds since 1970, like tx.now
---@field lease? flotilla.TxLease the key ends with this lease
---@field keep? boolean a key with a value keeps its expiry or lease, so the others count only for a new key

---@class flotilla.TxRange
---@field prefix? string
---@field from? string
---@field to? string exclusive
---@field limit? integer
---@field reverse? boolean
---@field bytes? integer the scan ends with the row at which keys and values reach this size

---@class flotilla.TxRow
---@field key string
---@field value string
---@field version flotilla.Integer

--- The first argument of a procedure. Its methods raise their errors.
---@class flotilla.Tx
---@field now integer the time of the call, in milliseconds since 1970
---@field user? string the caller
local Tx = {}

---@param key string
---@return string?
function Tx:get(key) end

---@param key string
---@return string? value
---@return flotilla.Integer version 0: absent, or written by this call
function Tx:cas_get(key) end

---@param keys string[]
---@return table<string, string> values by key; absent keys are left out
function Tx:get_many(keys) end

---@param key string
---@return integer? ms when the key or its lease expires, like tx.now; nil: never, or it is absent
function Tx:expiry(key) end

---@param key string
---@return number? ms that the key or its lease has left; math.huge: it does not expire; nil: it is absent
function Tx:ttl(key) end

---@param range? flotilla.TxRange
---@return flotilla.TxRow[]
---@return boolean? is_cut only with `bytes`: they were reached, so more rows may follow
function Tx:scan(range) end

---@param key string
---@param value string|number|flotilla.I64
---@param expiry? flotilla.TxExpiry
function Tx:put(key, value, expiry) end

---@param key string
function Tx:delete(key) end

--- Deletes the keys of a range, or its first `limit` ones.
---@param range { prefix: string?, from: string?, to: string?, limit: integer? }
---@return integer count
---@return string? next  the limit was reached: the `from` with which to go on
function Tx:delete_range(range) end

--- Adds to a decimal number. An absent key counts as 0.
---@param key string
---@param delta flotilla.Integer
---@param expiry? flotilla.TxExpiry nil: the key keeps its own
---@return flotilla.Integer sum
function Tx:add(key, delta, expiry) end

--- Puts the key's present value with another expiry.
---@param key string
---@param expiry? flotilla.TxExpiry nil: the key stays
function Tx:expire(key, expiry) end

--- Extends the life of a key that expires.
---@param key string
---@param ttl_ms integer
function Tx:touch(key, ttl_ms) end

--- Ends the call with CONFLICT unless the condition held before the call's writes.
---@param key string
---@param condition { version: flotilla.Integer?, value: string?, exists: boolean? } exactly one of them
function Tx:check(key, condition) end

--- Ends the call with CONFLICT unless the lease or lock is held.
---@param lease flotilla.TxLease
function Tx:check_lease(lease) end

--- Replaces the timer of a key. When it is due, the procedure is called once with these arguments.
---@param key string
---@param delay number|string milliseconds, or a duration such as '10m'
---@param procedure string
---@param ... any
function Tx:schedule(key, delay, procedure, ...) end

---@param key string
---@return boolean existed the key had a timer
function Tx:cancel(key) end

--- `return tx:wait()` drops the call's writes, and runs it again when something that it has read changes.
---@return any
function Tx:wait() end

---@return string id it never repeats, and ascends with the calls of a region
function Tx:unique() end

--- Returns true if the call runs inside one region, and the key is in it. Work on other keys is cheaper in a later call.
---@param key string
---@return boolean
function Tx:is_near(key) end
