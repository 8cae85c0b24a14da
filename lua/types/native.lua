---@meta
-- Type annotations of runtime/script/app/native.c, which only the files of lua/app can use. A node does not load this file.

native = {}

--- Returns how much the call has used of its scarcest limit, from 0 to 1: instructions, rows and bytes that it has read or
--- written, and a second since it first asked.
---@return number
function native.spent() end

--- Returns true if the call has written the key, or its timer.
---@param key string
---@return boolean
function native.has_written(key) end

--- Returns true if the app has the file of a module, such as 'procedures.mail'.
---@param name string
---@return boolean
function native.has_module(name) end

--- Like msgpack.decode(), but returns nil for bytes that are no value. It still raises other errors, as for the budget.
---@param encoded string
---@return any
function native.decode_if_valid(encoded) end

--- Says whether the next writes are the bookkeeping of a removal, which a full disk accepts even if it takes space.
---@param is_exempt boolean
---@return boolean was_exempt
function native.exempt(is_exempt) end

--- Drops all writes of the call. If a timer has made the call, that timer is there again.
function native.undo() end

--- Calls `body`, and returns nothing if that succeeds. Unlike pcall(), it also catches a failed check and a budget that is
--- used up, but only one failure in a call. The call's writes are then dropped, and it may write keys that it has read.
---@param body fun()
---@return string? place  such as 'lib/x.lua:3: '; empty if it is in no file of the app
---@return any error
function native.try(body) end

--- Calls `body`. An error in it ends the call, whatever pcall() is around it. The call of must() itself can fail like any
--- other, so writes that belong together need one `body`.
---@param body function
function native.must(body) end

---@param key string
---@return string? next  the lowest key after it; nil: there is none
function native.key_after(key) end

---@param delay number|string  as for tx:schedule()
---@return integer
function native.milliseconds(delay) end

--- Like tx:schedule(), which refuses built-in procedures.
---@param tx flotilla.Tx
---@param key string
---@param delay_ms integer
---@param procedure string
---@param ... any
function native.schedule(tx, key, delay_ms, procedure, ...) end

--- Like tx:put(), which refuses the keys of a table with indexes.
---@param tx flotilla.Tx
---@param key string
---@param value string
---@param expiry flotilla.TxExpiry?
function native.put(tx, key, value, expiry) end

--- Like tx:delete(), which refuses them too.
---@param tx flotilla.Tx
---@param key string
function native.delete(tx, key) end

--- Reads the timer of a key.
---@param key string
---@return string? procedure
---@return string arguments  a list in MessagePack
function native.timer(key) end

--- Returns a copy that no call can change, also of the tables in it.
---@generic T
---@param t T
---@return T
function native.seal(t) end

---@return string name  of the running revision: its cluster, a dash, and a part that ascends with the pushes there
---@return integer number
---@return integer namespace  its id
function native.revision() end

--- Returns true if the region of the call's home has just the running revision. The call then commits only while that
--- holds, and so before any later revision is in all regions.
---@return boolean
function native.is_latest() end

--- Returns true if this run only looks for the call's first key. Its result then does not count, even if it uses no key.
---@return boolean
function native.seeks_home() end

--- Returns true if the procedure is declared `snapshot`.
---@return boolean
function native.is_snapshot() end

--- Reads the copy of the tables' states in the region of the call's home. A snapshot gets one from before it began.
---@param known integer  a version
---@return integer version  0: there is none
---@return string copy      empty if the call can go by `known`
function native.copy_of_states(known) end

--- Tells traces of a likely mistake in the app's running line.
---@param text string
function native.warn(text) end

--- The same, but in a strict app it raises an error.
---@param text string
function native.report_mistake(text) end

native.nils = nil ---@type table<table, any>  the last key at which an argument, or a list in the source, has had a nil

--- Returns `text`, which is data for an error message. Only the caller sees it: the log and the status hide it.
---@param text string  in the message, a space must precede it
---@return string
function native.quote(text) end

--- Returns a message with (hidden) in place of the data that this call has quoted.
---@param message string
---@return string
function native.hide(message) end

--- Returns the results of a procedure. Ends the call of a strict app if they are a refusal without a reason.
---@param ... any
---@return any ...
function native.check_refusal(...) end

native.explicit_ranges = nil ---@type boolean  the app's setting; without one, whether the app is strict

---@alias flotilla.Digest fun(text: string): string

native.sha256 = nil ---@type flotilla.Digest
native.blake2b = nil ---@type flotilla.Digest
native.sha1 = nil ---@type flotilla.Digest
native.hmac_sha256 = nil ---@type fun(secret: string, text: string): string
native.crc32c = nil ---@type fun(text: string): integer
