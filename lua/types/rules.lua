---@meta
-- Type annotations of the files in rules/, for editors (LuaLS). A node does not load this file.

---@class kv.RuleStore a store as rules see it
---@field id integer
---@field labels table<string, string?> from its config
---@field flags table<string, boolean|number|string?> from `flotilla store set`

---@class kv.RuleContext
---@field now number milliseconds since 1970
---@field hour number the time of day in UTC, from 0 to 24: 17.5 is 17:30
---@field region kv.Region with plain numbers for ids; split_at() and moves() get none

---@class kv.RuleScope
---@field namespace? string default: 'default'
---@field prefix? string
---@field prefixes? string[]
---@field from? string the first key
---@field to? string the first key after the scope

---@alias kv.Allows fun(store: kv.RuleStore, params: table): any, string? true if the store is allowed; else a reason may follow
---@alias kv.Prefers fun(store: kv.RuleStore, params: table, context: kv.RuleContext): number|boolean|nil a score: higher is better

---@class kv.Rule what a file of rules/ returns, alone or in a list (docs/reference/policies.md)
---@field name? string default: the name of the file; required in a list
---@field scope? kv.RuleScope|kv.RuleScope[] nil: the whole cluster
---@field except? kv.RuleScope|kv.RuleScope[] keys that are left out of the scope
---@field params? table<string, kv.Param>
---@field may_hold? kv.Allows hard: stores that may have replicas
---@field may_lead? kv.Allows hard: stores that may lead
---@field may_learn? kv.Allows hard: stores that may have the learners, instead of this rule's may_hold
---@field voters? integer hard
---@field learners? integer|'all' hard: replicas that do not vote; 'all': on every allowed store without a voter
---@field isolate? string hard: no two voters have the same value of this label
---@field max_per? table<string, integer> hard: the most voters with the same value of each label
---@field min_per? table<string, table<string, integer>> hard: the fewest voters for some values of one label
---@field exclusive? boolean hard: the stores that it allows hold no other keys
---@field prefer_replica? kv.Prefers
---@field prefer_leader? kv.Prefers
---@field split_at? fun(params: table, context: kv.RuleContext): string[]? keys that must be boundaries now
---@field split_key? fun(key: string, params: table): string? turns a proposed split key into an allowed one
---@field split? false|{ max_bytes?: number, max_ops?: number }
---@field merge? boolean
---@field balance? boolean
---@field scatter? boolean
---@field together? boolean its regions share their stores and their leader
---@field apart_from? string the name of a rule: the two scopes avoid each other's stores
---@field max_replicas? integer|(fun(store: kv.RuleStore, params: table): number?) of its regions, on one store; nil: any number
---@field max_leaders? integer|table<string, integer> of its regions, on one store; or for each value of labels, such as { host = 4 }
---@field moves? fun(params: table, context: kv.RuleContext): number? how many of its replicas may move at a time; nil: any number
