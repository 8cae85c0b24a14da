-- What a push in a spec does for tables, like `flotilla app push` (cli/lua/app_tables.lua).

local core = require 'flotilla.simcore'
local msgpack = require 'flotilla.sim_msgpack'

local app_tables = {}

--- Says why the files would misread a stored row. Files that do not load are left to the push.
---@param app Sim.App
---@param files { name: string, text: string }[]
---@return string?
function app_tables.misread(app, files)
  local scratch = core.app(0, false)
  local outcome = scratch:load(files) and scratch:call(0, '.declared_tables', '', '')
  scratch:close()
  for name, declaration in pairs(outcome and msgpack.unpack(outcome.result) or {}) do
    local page = {}
    repeat
      page = app:call('.table_report', 'misread', name, declaration, page.after)
    until page.problem or not page.after
    if page.problem then return page.problem end
  end
end

return app_tables
