-- Which cluster a repository belongs to at each time. The numbers of its backups decide, because the stamps and clocks of two
-- histories cannot be compared.
--
--   first cluster    B------B--------|- - - - -      these changes count only with --cluster
--   second cluster                   B-------B----   its first backup, made with --new-cluster, is the *successor*

local catalog = require 'repository.catalog'
local cli = require 'cli'
local native = require 'repository.native'

local history = {}

---@alias repository.Identity { cluster: string?, marks: string[]? }  a backup, a cluster, or the state of a standby

--- Returns the successor of each backup that has one.
---@param backups repository.Backup[]
---@return table<repository.Backup, repository.Backup>
function history.successors(backups)
  local successors, following = {}, nil
  for i = #backups, 1, -1 do
    local backup = backups[i]
    if backup.stamp then
      successors[backup] = following and (catalog.are_strangers(backup, following) and following or successors[following])
      following = backup
    end
  end
  return successors
end

--- Returns the last backup of a cluster whose manifest was read.
---@param backups repository.Backup[]
---@param own repository.Identity
---@return repository.Backup?
function history.last_of(backups, own)
  return (catalog.last(backups, function(backup) return backup.marks and not catalog.are_strangers(own, backup) end))
end

--- Returns the backup with which another cluster has taken the repository from this one, and a sentence that says so.
---@param backups repository.Backup[]
---@param own repository.Identity
---@return repository.Backup?
---@return string?
function history.replacement(backups, own)
  local last = history.last_of(backups, own)
  local successor = last and history.successors(backups)[last]
  if not (last and successor) then return nil end
  return successor, ('another cluster has replaced %s in the repository since %s')
    :format(last.marks[1], native.print_time(successor.time_ms))
end

--- Returns the backups of the cluster that --cluster names.
---@param backups repository.Backup[]
---@param founding string
---@return repository.Backup[]
function history.only(backups, founding)
  local named, own = catalog.last(backups, function(backup) return (backup.marks or {})[1] == founding end), {}
  if not named then cli.fail(cli.NO, 'no backup is of the cluster "%s": give a `founding` of `flotilla backup list`', founding) end
  for _, backup in ipairs(backups) do own[#own + 1] = not catalog.are_strangers(assert(named), backup) and backup or nil end
  return own
end

--- Returns true if the cluster was rolled back behind the end of a chain before it made this backup.
---@param chain repository.Chain
---@param backup repository.Backup?
---@return boolean
function history.is_undone(chain, backup)
  for _, start in ipairs(backup and backup.undone or {}) do
    if u64(start) == chain.start then return true end
  end
  return false
end

--- Returns true if a file may have what happened after a backup. A cluster that was just recovered, or given --new-cluster, has
--- files before it has a backup.
---@param repo repository.Contents
---@param backup repository.Backup?
---@param file repository.ChangesFile
---@return boolean
function history.may_continue(repo, backup, file)
  local chain = file.chain
  if not (backup and backup.marks) then return not history.is_undone(chain, history.last_of(repo.backups, { marks = { chain.mark } })) end
  if chain.mark == backup.marks[1] then return not history.is_undone(chain, backup) end
  return not repo.founding and not repo.foundings[chain.mark] and chain.start > u64(backup.stamp)
end

return history
