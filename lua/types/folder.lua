---@meta
-- Type annotations for the files of a policy folder, for editors (LuaLS). A node does not load this file.

--- Lists the scripts in a folder and below it: modules('rules') returns { 'rules.eu', ... }.
---@param folder string
---@return string[] names for require(), sorted
function modules(folder) end

---@class kv.Host
---@field call fun(name: string, arguments: table?): any sends a request to the node; raises an error if it fails
---@field verb fun(name: string, arguments: table?): any runs another verb, with the same rights
---@field sleep fun(ms: number)
---@field wait fun(what: string, condition: fun(): any): any repeats `condition` until it returns a true value, and returns that

---@class kv.VerbArgument
---@field name string
---@field type 'string'|'bytes'|'boolean'|'number'|'integer'|'table'|'u64'|'ids'|'any'
---@field doc? string
---@field required? boolean
---@field default? any
---@field min? number
---@field max? number
---@field choices? any[]

---@class kv.Verb an admin verb. A file of verbs/ returns one, or a list
---@field name? string words with dots between them, such as 'tenant.freeze'; default: the name of the file
---@field doc string one sentence for `flotilla admin help`
---@field args? kv.VerbArgument[]
---@field run? fun(arguments: table, host: kv.Host): any gets the checked arguments; its result is printed. Default: sends `request`
---@field request? string the request whose right the help shows; default for a shipped verb: its name
---@field command? kv.Command|kv.Command[]|false only for shipped verbs; false: it is no command of its own
---@field example? string
---@field alias? string a second name
---@field gives_way? boolean set when a shipped verb is loaded whose name a user's verb may take
---@field role? 'viewer'|'operator'|'author'|'auditor'|'admin' only shown by help: the node checks each request of `run`

---@class kv.Job what a file of jobs/ returns
---@field every string the pause between two runs, such as '5m'
---@field rights? ('operate'|'policy'|'audit')[]
---@field run fun(host: kv.Host, state: table, now_ms: number): string? `flotilla policy jobs` shows its result
---@field doc? string

---@class kv.Alert what a file of alerts/ returns
---@field severity 'note'|'warning'|'error'
---@field check fun(cluster: table): { text: string, help: string, command: string? }[]?
---@field doc? string

---@class kv.Guard what a file of guards/ returns
---@field doc string
---@field harm fun(before: kv.Facts, now: kv.FactsNow): string?, kv.Cause? what is wrong, and what has caused it; nothing: all is well
---@field lasting_ms? number|string the harm counts when it has lasted so long; default: at once

---@class kv.Facts the cluster at one time
---@field at_ms number
---@field regions number
---@field bytes number of one replica of each region
---@field leaders number regions with a known leader
---@field ops_per_s number
---@field p99_ms number the mean of the stores, weighted by their requests; 0: not known
---@field sync_ms number of the slowest disk
---@field hot table<string, number> by id, as text: the requests per second of the regions with at least:
---@field hot_ops_per_s number
---@field usable number of stores
---@field stores table<string, kv.StoreFacts> by id, as text. `before` has at most 100

---@class kv.FactsNow: kv.Facts
---@field causes kv.Cause[] of the policy's changes since `before`; the most active first
---@field calm_ms number since `before`, or since a store last became usable or ceased to be

---@class kv.StoreFacts
---@field usable boolean it is up, has room, is not in maintenance, and its flags let it lead
---@field share number of the weights of the usable stores, from 0 to 1
---@field zone? string
---@field regions number
---@field leaders number
---@field ops_per_s number of the regions that it leads
---@field cpu number
---@field p99_ms number
--- Only in `now`: what transfers have brought since the store last had about its share.
---@field brought? table<'leaders'|'ops_per_s', { amount: number, cause: kv.Cause? }>

---@class kv.Cause a rule or a pass, with its accepted proposals
---@field name string such as 'rule eu' or 'passes/load.lua'
---@field file? string as in its proposals
---@field is_rule boolean
---@field reason string the latest one
---@field at_ms number of the latest one
---@field moves number
---@field transfers number
---@field splits number
---@field merges number
---@field moved_bytes number
---@field moved_ops_per_s number the load of the regions in its moves and transfers
---@field quiet_splits number of regions with little load, and neither for `split_at` nor for contention
---@field tiny_splits number those of them with little data
---@field returns number[] for a sample of the regions that it keeps moving: how often each went back to a store under the same load
