-- The functions of cli/repository/mechanisms.c. A failure is printed, and ends the command; native.try() returns it.

local cli = require 'cli'

---@class repository.Native
---@field get_variable fun(name: string): string?
---@field set_variable fun(name: string, text: string?)    nil removes it
---@field list_variables fun(): string[]                   their names
---@field describe_process fun(): { pid: integer, pid_namespace: string, now_ms: number, timeout_ms: number }
---@field is_running fun(pid: number): boolean
---@field start_beating fun(stem: string, seconds: integer): integer  a child process writes STEM1, STEM2, ... at this interval
---@field stop_beating fun(pid: integer)                   also forgets a Ctrl-C, so that the caller can clean up
---@field parse_time fun(text: string): integer?           milliseconds since 1970
---@field print_time fun(ms: number): string
---@field parse_amount fun(text: string, unit: 'ns'|'bytes'): integer
---@field random_key fun(): string                         32 bytes, like all keys
---@field hash fun(text: string, key: string?): string
---@field recipient fun(secret: string): string            the public key
---@field sign fun(text: string, seed: string): string
---@field is_signed fun(text: string, seed: string, signature: string): boolean
---@field read_small fun(path: string, bytes: number?): string?  at most so much, or 4 KiB, of a local file; nil: it does not exist
---@field make_folders fun(path: string)                   up to the last slash
---@field write_secret fun(path: string, text: string)     never replaces a file
---@field list_folder fun(path: string): repository.Listing
---@field remove_file fun(path: string, is_lazy: boolean?)  or an empty folder. Lazy: durable with the next removal there
---@field put fun(path: string, text: string)
---@field rclone fun(input: string, ...: string): string
---@field write_stream fun(stream: table, bytes: string): repository.Stream  streams are described in sealed.h
---@field read_stream fun(stream: table): string
---@field digest_stream fun(stream: table): { digest: string, parts: string[] }
---@field check_rows fun(chain: table[], with_indexes: boolean)
---@field create fun(folder: string, order: table): table  backup_create_sealed()
---@field read_head fun(chain: table[]): repository.Head
---@field open_backup fun(files: string[], for_rows: boolean, namespace: string): restore.Backup  checks them; '': all namespaces
---@field write_backup fun(chain: any, order: table): restore.Written  the order is made in restore/steps.lua
---@field close_backup fun(chain: any)
---@field parse_mode fun(text: string, buckets: integer, has_function: boolean): restore.Mode  with these buckets, unless 0
---@field request fun(method: string, request: table): table  messages of proto/backuppb.proto
---@field seal fun(text: string, recipient: string): string   compresses and encrypts
---@field unseal fun(box: string, secret: string): string
---@field largest_change fun(changes: string): number  its bytes
---@field divide_changes fun(changes: string): { rows: string, settings: repository.SettingRow[] }
---@field group_changes fun(changes: string, starts: string[], with_records: table[]): string[]  this and the next: see standby_changes.h
---@field last_client_write fun(changes: string, namespaces: table[]): any
---@field find_changes fun(rows: string, query: table): { stamp: any, event: string, key: string?, bytes: integer }[]
---@field write_standby fun(order: repository.StandbyOrder): any  the last sequence number
---@field to_json fun(value: any): string
local native = { FAILED = 3 }

---@param name string
---@return any result
---@return string? problem
---@return string? code  of the problem, such as 'NOT_FOUND'
---@return any partial  with a problem: the result so far
function native.try(name, ...)
  local answer = cli.primitive('repository', { name = name, arguments = { ... } })
  if answer.error then return nil, answer.error, answer.code, answer.result end
  return answer.result
end

return setmetatable(native, {
  __index = function(_, name)
    return function(...)
      local result, problem = native.try(name, ...)
      if problem then cli.fail(native.FAILED, '%s', problem) end
      return result
    end
  end,
})
