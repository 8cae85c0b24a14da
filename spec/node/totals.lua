-- Adds up the counts of the groups of a campaign (run.lua), prints them, and exits with 1 unless it has passed.
--
--   luajit totals.lua FILE...       called by tests/faults/node-faults.sh; a file has pairs of a name and a number

-- A campaign is void if a kind of change was tried in so many scenarios and has never succeeded. In fewer scenarios
-- that can happen by chance: about every second one has no merge.
local VOID_AFTER = { splits = 5, merges = 30, transfers = 20, moves = 8 }

local sum = {}
for _, path in ipairs(arg) do
  for line in io.lines(path) do
    local name, number = line:match '^(%S+) (%d+)$'
    sum[name] = (sum[name] or 0) + number
  end
end
print(('node-faults: passed %d, failed %d, skipped %d, operations %d, splits %d, merges %d, transfers %d, moves %d')
  :format(sum.ok, sum.FAIL, sum.SKIP, sum.operations, sum.splits, sum.merges, sum.transfers, sum.moves))

local passed = sum.FAIL == 0 and sum.ok > 0
for kind, scenarios in pairs(VOID_AFTER) do
  if sum[kind] == 0 and (kind == 'moves' and sum.with_moves or sum.all) >= scenarios then
    print(('FAIL void: the campaign has no %s'):format(kind))
    passed = false
  end
end
os.exit(passed and 0 or 1)
