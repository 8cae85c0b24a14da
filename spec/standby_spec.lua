-- How a standby copies the rows of "default" from stores that forget an unused backup, and divides change files into pieces
-- (cli/lua/repository/standby).
local KEEP_MS, PAGE_MS, PAGES = 120000, 10000, 20

--- Returns the module, and what the stores have seen.
local function with_stores()
  local now, stores = 0, { used_at = { 0, 0, 0 }, ended = 0 }
  local answers = {
    BackupBegin = function()
      return { id = 1, parts = { { store = 1, regions = 1 }, { store = 2, regions = 1 }, { store = 3, regions = 1 } } }
    end,
    BackupRead = function(request)
      assert(now - stores.used_at[request.store] < KEEP_MS, 'the store has forgotten the backup')
      stores.used_at[request.store] = now
      now = now + (request.bytes_max and 0 or PAGE_MS)
      local page = tonumber(request.after or '0') + 1
      return { rows = 'rows', next = page < PAGES and tostring(page) or '' }
    end,
    BackupEnd = function() stores.ended = stores.ended + 1 end,
  }
  local native = { request = function(method, request) return answers[method](request) end }
  function native.try(_, ...) return native.request(...) end
  local modules = {
    cli = setfenv(assert(loadfile 'cli/lua/cli.lua'), setmetatable({ host = {} }, { __index = _G }))(),
    posix = { now = function() return now end }, ['repository.native'] = native, ['repository.standby.replica'] = { DEFAULT_ID = 1 },
  }
  local globals = setmetatable({ require = function(name) return modules[name] end }, { __index = _G })
  return setfenv(assert(loadfile 'cli/lua/repository/standby/default.lua'), globals)(), stores
end

describe('the copy of "default"', function()
  it('keeps the backup alive on the stores that it reads later', function()
    local default, stores = with_stores()
    local pages = 0
    default.copy({ commit = function() end, write = function() pages = pages + 1 end }, 7)
    assert.same({ 3 * PAGES, 1 }, { pages, stores.ended })
  end)

  it('ends the backup when a write fails', function()
    local default, stores = with_stores()
    assert.has_error(function() default.copy({ commit = function() end, write = function() error('full', 0) end }, 7) end, 'full')
    assert.equal(1, stores.ended)
  end)
end)

describe('the pieces of change files', function()
  it("end at the standby's clock, so that later files do not hold up earlier ones", function()
    local files, ends, at = {}, {}, { done = 0, marks = { 'mark' } }
    for i = 1, 4 do files[i] = { from = i - 1, to = i, chain = { mark = 'mark', start = 1 } } end
    local function nothing() end
    local archive = { poll = function() return files end, path_from = function(own) return own end, unseal = function() return '' end }
    function archive.read(_, path, each)
      for _, file in ipairs(path) do each(file, { row_bytes = 1 }) end
    end
    local modules = {
      ['repository.archive'] = archive, ['repository.settings'] = { decode = function() return {} end },
      ['repository.history'] = { last_of = nothing, replacement = nothing, may_continue = function() return true end },
    }
    local globals = setmetatable({ require = function(name) return modules[name] end, u64 = tonumber }, { __index = _G })
    local changes = setfenv(assert(loadfile 'cli/lua/repository/standby/changes.lua'), globals)()
    changes.catch_up({}, at, function(piece) ends[#ends + 1], at.done = piece.last.to, piece.last.to end, false, 2)
    assert.same({ 2, 4 }, ends)
  end)
end)
