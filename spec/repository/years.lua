-- Runs the shipped repository code for a virtual year for each seed (year.lua).
--
--   luajit spec/repository/years.lua FIRST LAST     these seeds must keep every promise
--   luajit spec/repository/years.lua --faults       each known fault, put back, must break one

local year = dofile 'spec/repository/year.lua'

collectgarbage('setpause', 400)

-- Each fault replaces a text in a module of cli/lua/repository. The search for it begins with `seed`, or with 1.
local FAULTS = {
  ['a failed read is damage'] = { 'contents', 'return read and read.digest', 'return read ~= nil and read.digest' },
  ['RCLONE_PROGRESS reaches rclone'] = { 'rclone', "PASSING = 'S3_.* ", "PASSING = 'PROGRESS S3_.* ", seed = 2 },
  ['a damaged backup expires at once'] = {
    'schedule', 'if i >= count or kept[backup] or', 'if i >= count or kept[backup] and not backup.problem or',
  },
  ['an unreadable manifest stops all'] = { 'contents', 'if next(self.manifests) then', 'if not next(self.unread) then' },
  ['a cluster is known by its id'] = { 'catalog', 'if not (a.marks and b.marks) then return false end', 'do return false end' },
  ['a recovered cluster is another one'] = { 'catalog', 'if mark == other then', 'if a.marks[1] == b.marks[1] then' },
  ['a loss of rows holds nothing'] = { 'run', 'made.live_rows < rows / 2', 'false' },
  ['the stamp is the time'] = { 'clocks', 'return backup.clocks or {', 'return { first } or {' },
  ['a leap is believed at once'] = { 'clocks', 'and not is_believed then', 'and false then', seed = 3 },
  ['files without a manifest are garbage'] = {
    'catalog', 'if name and is_locked[', "if name and not files[name .. '.manifest'] and not is_locked[random:sub(1, 8)] then "
      .. "ids[file] = '' elseif name and is_locked[",
  },
  ['no run reads older files'] = { 'run', 'r.repo:check_parts(parts)', '', shows_as = 'is called good', seed = 3 },
  ['retention reads nothing first'] = { 'prune', 'repo:check(catalog.chain(good))', '' },
  ['an unreadable backup expires'] = { 'schedule', ' or backup.is_unknown', '', seed = 4 },
  ['a lock must be deleted'] = { 'lock', "name ~= own and not files[name .. '.ended'] then", 'name ~= own then' },
}
local FAULT_SEEDS = 12
local MUST_HAPPEN = 'full,incremental,deleted,restored,held,marked,killed,stalled,hung,silent,jump,vanish,found_again,dry runs'

---@param fault table
---@return string? failure
local function put_back(fault)
  local compile = year.compiler(function(name, text)
    if name ~= 'repository.' .. fault[1] then return text end
    local from, to = text:find(fault[2], 1, true)
    if not from then io.stderr:write(name, ' no longer has "', fault[2], '": update FAULTS\n') os.exit(1) end
    return text:sub(1, from - 1) .. fault[3] .. text:sub(to + 1)
  end)
  for seed = fault.seed or 1, FAULT_SEEDS do
    local _, failure = year.run(seed, compile)
    if failure and failure:find(fault.shows_as or '') then return failure end
  end
end

local failures = 0
if arg[1] == '--faults' then
  for name, fault in pairs(FAULTS) do
    local failure = put_back(fault)
    print(('%s: %s'):format(name, failure and failure:match '[^\n]*' or 'NOT FOUND'))
    failures = failures + (failure and 0 or 1)
  end
else
  local compile, totals = year.compiler(), {}
  for seed = assert(tonumber(arg[1])), assert(tonumber(arg[2])) do
    local counts, failure = year.run(seed, compile)
    for what, count in pairs(counts) do totals[what] = (totals[what] or 0) + count end
    if failure then print(failure) end
    failures = failures + (failure and 1 or 0)
  end
  local _, failure = year.run(1, compile, year.outvote)
  if failure then print(failure) end
  failures = failures + (failure and 1 or 0)
  for what in MUST_HAPPEN:gmatch '[^,]+' do
    io.write(what, ' ', totals[what] or 'NEVER', '; ')
    failures = failures + (totals[what] and 0 or 1)
  end
end
print(failures .. ' failures')
os.exit(failures == 0 and 0 or 1)
