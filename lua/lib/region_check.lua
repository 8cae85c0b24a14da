-- The report of region.check: does each key have one region, and each region a leader and enough replicas with the same data?
-- The PD leader always runs the shipped file (runtime/script/policy/report.h). A user's copy has no effect.

local LISTED_MAX = 100 -- further problems are only counted

---@param count integer  of regions
---@param facts_of fun(i: integer): ...  in the order of the regions' keys (runtime/node/commands/region_check.c)
---@param record fun(keys: string[], map: table): table  gives the fields of a map their order
---@return { regions: integer, ok: boolean, problem_count: integer, problems: { region: kv.U64?, problem: string }[] }
return function(count, facts_of, record)
  local problems, found = {}, 0
  ---@param region kv.U64?
  ---@param text string
  ---@param ... number|string
  local function add(region, text, ...)
    found = found + 1
    if found <= LISTED_MAX then problems[found] = record({ 'region', 'problem' }, { region = region, problem = text:format(...) }) end
  end

  -- One half of a split may be reported before the other: the right one by any of its replicas, the left one by a store
  -- that was just told to hand over the leadership. That half is starting, so a gap beside a starting region is no problem.
  local covers_last_keys, follows_starting = false, false
  for i = 1, count do
    local id, gap, is_unbounded, is_starting, no_leader, is_degraded, voters, caught_up, replicas, differing, damaged = facts_of(i)
    for _, row in ipairs(damaged or {}) do -- only the first region has this list
      local store = tostring(row.store)
      if row.regions ~= '' then add(nil, 'store %s has damaged replicas, of the regions %s: %s', store, row.regions, row.cause) end
      if row.read_error ~= '' then add(nil, 'store %s cannot read a file: %s', store, row.read_error) end
    end
    if gap < 0 then
      add(id, 'it begins within the region before it')
    elseif gap > 0 and not (is_starting or follows_starting) then
      add(id, 'the keys before it belong to no region')
    end
    if no_leader then
      add(id, 'no leader is known')
    elseif is_degraded then
      add(id, '%d replicas are voters, %d of them are alive and caught up; %d are configured', voters, caught_up, replicas)
    end
    if differing > 0 then
      add(id, '%d of its replicas have other data than the leader: back it up, then replace them (docs/reference/troubleshooting.md)',
        differing)
    end
    covers_last_keys, follows_starting = is_unbounded, is_starting
  end
  if not (covers_last_keys or follows_starting) then add(nil, 'the last keys belong to no region') end
  return record({ 'regions', 'ok', 'problem_count', 'problems' },
    { regions = count, ok = found == 0, problem_count = found, problems = problems })
end
