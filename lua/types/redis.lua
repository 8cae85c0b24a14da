---@meta redis.native
-- Type annotations of the module 'redis.native' (runtime/script/app/redis.c). Only lua/redis can require it.
local native = {}

---@return integer bytes that the reply of this call may have
function native.reply_bytes_max() end

---@param reply redis.Reply
---@return string resp
function native.write_reply(reply) end

--- Scans a page like tx:scan(), and writes its rows as RESP. Returns nothing if a name is too long. Without `skipped` and
--- `second` it only counts.
---@param tx flotilla.Tx
---@param range flotilla.TxRange
---@param skipped? integer bytes of a row's key before its name; nil: no names are written
---@param name_max integer
---@param second? redis.Second
---@return string? text
---@return integer count of the rows
---@return string key of the last one
---@return boolean is_cut
function native.write_rows(tx, range, skipped, name_max, second) end

--- Reads the heads of a command's keys, and writes their values as RESP. Ends before the first one that is neither a
--- plain string nor absent, or after a megabyte.
---@param args string[] all but the first are keys
---@param null string the RESP for an absent key
---@return string text
---@return integer count of the keys in it
function native.write_strings(args, null) end

--- Lists heads in their order: the key of one that surely exists, unless only a count is wanted; and the row and value of
--- one that may have expired, or of every one if heads are wanted.
---@class redis.HeadPage
---@field [integer] string|string[]
---@field rows integer
---@field heads integer among them, listed or not
---@field elements integer among them, of small collections
---@field bytes integer of the rows

--- Scans a page like tx:scan(), and finds its heads.
---@param tx flotilla.Tx
---@param range flotilla.TxRange
---@param detail redis.Detail
---@return redis.HeadPage
---@return string key of the last row
---@return boolean is_cut
function native.scan_heads(tx, range, detail) end

--- Turns the arguments of redis.call() into strings.
---@param ... any
---@return string[]? args nil: one is no string, number or i64
function native.to_strings(...) end

---@param text string
---@return string hex 40 digits
function native.sha1(text) end

---@param text string
---@return string digest 16 bytes of BLAKE2b
function native.digest(text) end

--- Adds two numbers with the precision of INCRBYFLOAT, which is that of C's long double.
---@param a string
---@param b string
---@return string? sum nil: it is NaN or infinite
function native.add_floats(a, b) end

-- ---- bits.c. Bit 0 is the highest of the first byte, and zeros follow the end of a text ----

---@param text string
---@param first integer
---@param last integer
---@return integer ones
function native.count_bits(text, first, last) end

---@param text string
---@param first integer
---@param last integer
---@param wanted integer 0 or 1
---@return integer? offset of the first such bit
function native.find_bit(text, first, last, wanted) end

--- Combines two texts byte by byte. Zeros at the end of the result may be missing.
---@param operation string 'and', 'or', 'xor' or 'max'
---@param a string
---@param b string
---@return string
function native.combine(operation, a, b) end

-- ---- records.c, which describes the formats ----

---@param format string
---@param ... number|string a value for each field
---@return string record
function native.pack(format, ...) end

---@param format string
---@param text string
---@param at? integer where the record begins; by default 1
---@return any ... its fields, and then the position after it
function native.unpack(format, text, at) end

-- ---- blocks.c ----

--- Counts each change in its part. If that is a node, the change then waits beside it.
---@param node string
---@param changes string
---@return string node
---@return integer count the least of its parts
---@return integer weight the greatest
---@return integer load the greatest
function native.pass_on(node, changes) end

--- Finds the part to which a place belongs, or that has the row with so many rows of the node below it.
---@param node string
---@param changes string that are counted first, as by native.pass_on()
---@param target string|integer
---@return integer before the rows of earlier parts
---@return integer count
---@return integer id
---@return string changes that wait beside it
---@return string fence
---@return string? following the fence of the next part
function native.find_part(node, changes, target) end

-- ---- hyperloglog.c. `registers` has a byte for each ----

---@param encoded string without the header
---@param is_dense boolean
---@return string? registers nil: it is damaged
function native.hll_decode(encoded, is_dense) end

---@param registers string
---@param sparse_max integer bytes; beyond them the result is dense
---@return string encoded
function native.hll_encode(registers, sparse_max) end

---@param registers string
---@param elements string[]
---@param first integer the index of the first one to add
---@return string registers
function native.hll_add(registers, elements, first) end

---@param registers string
---@return table<integer, integer> counts of the registers with each value from 0 to 63
function native.hll_histogram(registers) end

-- ---- Code and calls ----

--- cmsgpack.pack()
---@param ... any
---@return string
function native.pack_msgpack(...) end

--- cmsgpack.unpack_limit(), whose arguments are checked.
---@param text string
---@param limit number
---@param offset integer
---@return integer offset
---@return any ...
function native.unpack_msgpack(text, limit, offset) end

---@param value any
---@param depth_limit integer
---@param has_all_digits boolean a finite number is written like tostring() does
---@param number_text fun(x: number): string for all other numbers
---@param sparse_length fun(highest: integer, count: integer): integer for a list with holes; 0: it becomes an object
---@return string
function native.encode_json(value, depth_limit, has_all_digits, number_text, sparse_length) end

---@param text string
---@param depth_limit integer
---@param takes_any_number any also hexadecimal ones, inf and nan
---@return any
function native.decode_json(text, depth_limit, takes_any_number) end

---@param source string text; bytecode is refused
---@param name string
---@param globals table
---@return function?
---@return string? error
function native.compile(source, name, globals) end

---@param metatable table
---@return userdata
function native.userdata(metatable) end

--- The next() of Lua itself: fast, and in an order that differs between nodes.
---@param t table
---@param key? any
---@return any key
---@return any value
function native.next(t, key) end

---@return string place of the innermost line of a user's code, such as 'user_script:3: '; or ''
function native.place() end

--- Drops all writes and events of the call.
function native.undo() end

--- Whether keyspace notifications are on.
---@param class? string a letter of notify-keyspace-events; nil: any
---@return boolean
function native.announces(class) end

--- Adds a keyspace notification, which leaves when the call has committed. Does nothing if its class is off.
---@param class string
---@param name string
---@param key string
function native.announce(class, name, key) end

--- Returns how much this call may write.
---@return integer rows
---@return integer bytes
---@return integer block_rows of a sorted set that share one count (counts.lua)
---@return boolean is_disk_full so the call fails if it makes the data grow
function native.limits() end

--- Says whether the next writes are the bookkeeping of a removal, which a full disk accepts even if it takes space.
---@param is_exempt boolean
---@return boolean was_exempt
function native.exempt(is_exempt) end

--- Deletes a row whose value says that its time is over. That is logged whatever becomes of the call, also of one that
--- only reads, so no other call finds the value alive afterwards.
---@param row string
---@param value string if the row has another one by now, nothing happens
function native.end_value(row, value) end

---@return integer bytes that this call may read
function native.read_bytes_max() end

--- Names the condition for which the call is about to wait. If a waiter finds nothing, the others that have the same
--- condition and have read the same rows sleep on.
---@param condition string
function native.wait_for(condition) end

---@param name string
---@return boolean exists in the namespace's app
function native.has_procedure(name) end

--- Looks at the copy of the database's libraries in the region of the call's home.
---@param known number a version
---@return boolean exists
---@return string copy empty if it is not newer than `known`
function native.libraries(known) end

--- Runs a procedure of the namespace's app. Its errors end the call, whatever catches them.
---@param name string
---@param is_read_only boolean only one that is declared so may run
---@param arguments string[]
---@return boolean has_run
---@return any ... its results
function native.procedure(name, is_read_only, arguments) end

return native
