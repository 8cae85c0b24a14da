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
