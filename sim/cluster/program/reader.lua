-- Reads each new change file with the shipped modules, and gives it to sim/cluster/loads/side_changes.c.

local archive = require 'repository.archive'
local cli = require 'cli'
local contents = require 'repository.contents'

local reader = {}

---@param line { words: string[] }  its name, the repository, and the key file
function reader.run_thread(line)
  local repo, read = contents.open_to_read { repository = line.words[2], key = line.words[3] }, nil
  while true do
    local folder, name = cli.primitive('simulator', { file = read }):match '([^/]*)/([^/]*)$' -- waits for the next path
    local place = { name = folder } ---@type table
    local file = archive.file_named(place, name) or error('no change file has the name ' .. name)
    archive.read(repo, { file }, function(_, changes)
      read = {
        start = u64(folder:match '%d+$'), from = file.from, to = file.to, from_ms = file.from_ms, to_ms = file.to_ms,
        rows = archive.unseal(repo, assert(changes, 'a change file is corrupt').sealed_rows),
      }
    end)
  end
end

return reader
