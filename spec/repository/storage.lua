-- A model of a folder or a bucket, behind the mechanisms of cli/repository. A stream has no content: a file only knows its
-- size, and whether a byte of it has changed. Every request asks world:fate() how it ends:
--
--   refused   an error, and no effect          lost     an error after the effect, or after a part of it
--   hung      the same, after the time limit   silent   rclone prints too little, and exits with 0

local storage = {}

---@class model.File
---@field bytes number
---@field ms number
---@field text string?
---@field bad number?           the offset of a changed byte
---@field is_archived boolean?  it is listed, but cannot be read

local ERRORS = { refused = 'rclone: 403', lost = 'rclone: unexpected EOF', hung = 'S3 has made no progress for 90 s' }
storage.HUNG = ERRORS.hung

---@param path string
---@return string
local function name_of(path) return path:match '[^/]*$' end

--- Returns the names and sizes of the files of a stream.
---@param stream table
---@param bytes number
---@return { name: string, from: number, bytes: number }[]
function storage.files_of(stream, bytes)
  local list = {}
  for i = 0, math.ceil(bytes / stream.file_bytes) - 1 do
    local from = i * stream.file_bytes
    list[i + 1] = { name = name_of(stream.path) .. '.' .. i, from = from, bytes = math.min(stream.file_bytes, bytes - from) }
  end
  return list
end

--- Returns the mechanisms that reach the storage. Each returns its result, or a partial one and an error.
---@param world model.World
---@param process model.Process
---@return table<string, function>
function storage.mechanisms(world, process)
  local files, m = world.files, {}

  local function write(name, bytes, text)
    local fate = world:fate(process)
    if files[name] and not process.may_delete then return ERRORS.refused end
    if not fate or fate == 'lost' or fate == 'silent' then
      files[name] = { bytes = bytes, text = text, ms = math.floor(world:clock 'storage' / 1000) * 1000 }
      world:on_written(name, process)
    end
    return ERRORS[fate]
  end

  local function remove(name)
    local fate = world:fate(process)
    if not process.may_delete then return ERRORS.refused end
    if files[name] and (not fate or fate == 'lost' or fate == 'silent') then
      world:on_deleted(name)
      files[name] = nil
    end
    return ERRORS[fate]
  end

  function m.put(path, text) return nil, write(name_of(path), #text, text) end

  function m.remove_file(path) return nil, remove(name_of(path)) end

  function m.list_folder()
    local list, problem = {}, ERRORS[world:fate(process)]
    for name, file in pairs(files) do list[#list + 1] = ('%s/%.0f/%.0f/'):format(name, file.bytes, file.ms) end
    table.sort(list)
    return not problem and table.concat(list) or nil, problem
  end

  function m.read_small(path)
    if not path:find '^/backups/' then return world.local_files[path] or process.machine end
    local file, problem = files[name_of(path)], ERRORS[world:fate(process, 'is_small')]
    if problem or file and file.is_archived then return nil, problem or 'Input/output error' end
    return file and file.text
  end

  local rclone = {}

  function rclone.lsf()
    local lines, fate = {}, world:fate(process)
    for name, file in pairs(files) do
      file.line = file.line or ('%s;%.0f;%s\n'):format(os.date('!%Y-%m-%d %H:%M:%S', file.ms / 1000), file.bytes, name)
      lines[#lines + 1] = file.line
    end
    table.sort(lines)
    return table.concat(lines, '', 1, ERRORS[fate] and math.floor(#lines / 2) or #lines), ERRORS[fate]
  end

  function rclone.cat(names)
    local texts, problem = {}, nil
    for name in names:gmatch '[^\n]+' do
      local file, fate = files[name], world:fate(process, 'is_small')
      if fate == 'hung' then return table.concat(texts), ERRORS.hung end
      if file and file.is_archived then fate = 'refused' end
      problem = ERRORS[fate] or problem
      if file and fate ~= 'refused' then texts[#texts + 1] = fate and file.text:sub(1, world:draw(0, #file.text - 1)) or file.text end
    end
    return table.concat(texts), problem
  end

  function rclone.delete(names)
    local problem
    for name in names:gmatch '[^\n]+' do problem = remove(name) or problem end
    return '', problem
  end

  function m.rclone(input, _, command) return rclone[command](input) end

  function m.write_stream(stream, content)
    local bytes = tonumber(content) or #content
    for _, file in ipairs(storage.files_of(stream, bytes)) do
      local problem = write(file.name, file.bytes)
      if problem then return nil, problem end
    end
    return { bytes = bytes, file_bytes = stream.file_bytes, digest = 'ok', key = 'k', restarts = 0 }
  end

  function m.digest_stream(stream)
    local from, read = stream.from or 0, { digest = 'ok', parts = {} }
    for _, wanted in ipairs(storage.files_of(stream, stream.bytes)) do
      if wanted.from + wanted.bytes > from then
        local file, fate = files[wanted.name], world:fate(process)
        if fate == 'hung' then return nil, ERRORS.hung end
        if fate or not file or file.is_archived or file.bytes < wanted.bytes then return nil, 'the storage returns too little' end
        local bad = file.bad and wanted.from + file.bad
        if bad and bad >= from and bad < stream.bytes then read.digest = 'no' end
      end
    end
    if world.is_s3 and process.variables.RCLONE_PROGRESS then read.digest = 'no' end -- it prints into the data
    for i = 1, stream.part_bytes and math.ceil(stream.bytes / stream.part_bytes) or 0 do read.parts[i] = read.digest end
    local backup = world.by_name[stream.path:match '([^/]*)%.data$']
    if backup then table.insert(backup.reads, { from = from, to = stream.bytes, ms = world.now }) end
    return read
  end

  function m.read_stream(stream)
    local read, problem = m.digest_stream(stream)
    return read and read.digest == 'ok' and 'sums' or nil, problem or read.digest ~= 'ok' and 'its files were changed' or nil
  end

  return m
end

return storage
