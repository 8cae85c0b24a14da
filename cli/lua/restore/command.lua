-- flotilla restore. cli/backup/restore.c has its options.

local catalog = require 'repository.catalog'
local changes = require 'repository.standby.changes'
local cli = require 'cli'
local contents = require 'repository.contents'
local native = require 'repository.native'
local policy = require 'restore.policy'
local users = require 'restore.users'

local OF_STANDBY = { 'follow', 'promote', 'alert-after', 'stopped-at' }

---@class restore.Backup a result of native.open_backup()
---@field chain any  its files
---@field head restore.Head

--- Returns the latest users of a repository, as in the head of a backup. With --as-is, the latest that can be read.
---@param given table
---@return string
local function read_latest_users(given)
  local repo, text, is_whole = contents.open_to_read(given), '', true
  local function read_from(backup)
    local at = changes.position_of(backup)
    text = native.read_head(repo:streams_of(backup)).users
    local gap = changes.skim(repo, at, function(piece)
      for _, event in ipairs(piece.events) do
        if event.name == 'users' and event.stamp > u64(at.done) then text = event.text end
      end
    end)
    return not gap
  end
  catalog.last(repo.backups, function(backup)
    if backup.problem or not cli.quietly(read_from, backup) then is_whole = false end
    return text ~= ''
  end)
  if is_whole then return text end
  if not given['as-is'] then
    cli.fail(cli.NO, 'nothing was restored: some later files cannot be read, so revoked certificates might work again. `flotilla backup '
      .. 'verify` names the files. To go on without them, give --as-is, and repeat the later revocations')
  end
  cli.warn 'some later files cannot be read: repeat the revocations that only they have'
  return text
end

--- Runs --users. It succeeds if the cluster has these users already, as after a restore of all namespaces.
---@param head restore.Head
---@param given table
local function restore_users(head, given)
  local saved = users.parse(head.users)
  if not saved[1] then cli.fail(cli.NO, 'the backup has no users') end
  local present, lacks_only_grants = users.in_cluster(saved)
  if present == 'own' and not (lacks_only_grants or given.force) then
    cli.fail(cli.NO, 'the cluster has users already, which differ from those of the backup. To replace them, and revoke the '
      .. 'certificates of those whom the backup lacks, give --force')
  end
  local _, missing = users.import({ users = saved, replace = present ~= 'none' or nil }, {})
  cli.note(('flotilla restore: %d users. From now on every node checks its clients\n'):format(#saved))
  if missing[1] then
    cli.fail(cli.NO, 'the users lack their rights to namespaces that do not exist: restore or create %s, and run this again',
      table.concat(missing, ', '))
  end
end

---@param head restore.Head
---@param given table
local function restore_policy(head, given)
  local saved = policy.of_backup(head)
  if not saved.is_pushed and not next(saved.params) then
    cli.fail(cli.NO, 'the backup has no pushed policy, and no parameters that were set')
  end
  cli.note(('flotilla restore: the policy is saved as revision %d\n'):format(policy.push(saved, nil, given['loosen-rules'] ~= nil)))
end

---@param head restore.Head
---@param folder string
local function restore_scripts(head, folder)
  local files = policy.scripts_of(head)
  if not files[1] then cli.fail(cli.NO, 'the backup has no scripts: the node ran the embedded ones') end
  cli.write_policy(folder, files)
  cli.warn('%d scripts in %s', #files, folder)
end

--- Says what a restore of all namespaces has left in the backup.
---@param head restore.Head
---@param plan restore.Plan
local function mention_the_rest(head, plan)
  local function mention(format, ...) cli.note('flotilla restore: ' .. format:format(...) .. '\n') end
  local saved, user_count = policy.of_backup(head), #users.parse(head.users)
  if plan.options.without_users and user_count > 0 then mention('the backup also has %d users: run it again with --users', user_count) end
  if (saved.is_pushed or next(saved.params)) and (plan.options.ignore_rules or plan.keeps_policy) then
    mention 'the backup also has a policy: unless you have restored it already, run it again with --policy'
  end
  if saved.files and not saved.is_pushed then
    mention('the backup also has %d scripts: run it again with --scripts FOLDER', #saved.files)
  end
end

---@param given table
local function check_options(given)
  local as, parts = given.as, 0
  for _, name in ipairs { 'namespace', 'users', 'policy', 'scripts' } do parts = parts + (given[name] and 1 or 0) end
  if as and not given.namespace then
    cli.usage '--as requires --namespace, the namespace to restore under the new name'
  elseif as and (#as > 64 or not as:find '^[a-z0-9_-]+$' or as == 'default') then
    cli.usage('"%s" cannot be the name of a new namespace', as)
  elseif given.buckets and not given.namespace then
    cli.usage '--buckets requires --namespace, the namespace that gets them'
  elseif parts > 1 then
    cli.usage '--policy, --users, --scripts and --namespace cannot be used together: run a separate restore for each'
  elseif given['as-is'] and not given.at then
    cli.usage '--as-is requires --promote or --at'
  elseif given.force and not given.users then
    cli.usage '--force requires --promote or --users'
  elseif given['loosen-rules'] and not given.policy then
    cli.usage '--loosen-rules requires --policy. To restore rows without the rules of the backup, give --ignore-rules'
  end
end

---@param given table
---@param backup restore.Backup
local function restore(given, backup)
  if given.scripts then return restore_scripts(backup.head, given.scripts) end
  if given.policy then return restore_policy(backup.head, given) end
  if given.at and not (given.namespace or given['without-users']) then -- undoing the work of a stolen certificate must not revive it
    backup.head.users = users.with_revocations(backup.head.users, read_latest_users(given))
  end
  if given.users then return restore_users(backup.head, given) end
  local plan = require 'restore.steps'(given, backup)
  if given.namespace then return end
  local classes = policy.revision_of(backup.head).event_classes or ''
  if classes ~= '' then cli.call('backup.restore_event_classes', { classes = classes }) end
  mention_the_rest(backup.head, plan)
  local lacking = policy.revision_of(backup.head).lacking_namespace
  if lacking then cli.fail(cli.NO, 'all but "%s" is restored: take that from another backup, with --namespace', lacking) end
end

---@param given table  the options, and in `with` the names of the files
return function(given)
  for _, name in ipairs(OF_STANDBY) do
    if given[name] and given.with[2] then cli.usage 'name only the repository: --at chooses one of its backups' end
    if given[name] then return require 'repository.standby'(given) end
  end
  check_options(given)
  local backup = native.open_backup(given.with, not (given.scripts or given.policy or given.users), given.namespace or '')
  cli.finally(function() native.close_backup(backup.chain) end, restore, given, backup)
end
