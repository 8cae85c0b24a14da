-- The procedures that the simulators call (sim/txn/app.c) must use all that a procedure can.
local function read(path)
  local file = assert(io.open(path))
  local text = file:read '*a'
  file:close()
  return text
end

describe('the app of the simulators', function()
  it('uses every method of tx in a step that plans have', function()
    local app, plans, count = read 'sim/txn/app.c', read 'sim/txn/plan.c', 0
    for method in read('runtime/script/app/tx.c'):match('methods%[%] = (%b{})'):gmatch '"([%w_]+)"' do
      assert(app:find('tx:' .. method .. ' ?[({]'), 'tx:' .. method .. '() is in no load: add a step to sim/txn/app.c')
      count = count + 1
    end
    assert(count > 0)
    for step in app:gmatch 'function steps%.([%w_]+)' do
      assert(step == 'run' or plans:find('"' .. step .. '"'), 'no plan has the step ' .. step)
    end
  end)
end)
