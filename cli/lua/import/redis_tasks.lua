-- Runs a function for many keys at once. Each reads like blocking code, but the commands of all share one pipeline for
-- each server, so a batch costs as many round trips as its slowest key.

local client = require 'import.redis_client'

local tasks = {}

-- A server stops reading while its replies are not read. So what is sent behind a command must fit into the socket's buffers.
local PIPELINE_BYTES, WORD_BYTES = 64 * 1024, 12

---@class kv.RedisSlot receives a reply. Several commands may share one
---@field reply any
---@field bytes? integer of the reply
---@field refusal? string the first error

---@class kv.RedisPipeline
---@field server kv.RedisClient
---@field slots kv.RedisSlot[] of the commands that await their reply

---@param server kv.RedisClient
---@return kv.RedisPipeline
function tasks.pipeline(server) return { server = server, slots = {} } end

---@param pipeline kv.RedisPipeline
local function drain(pipeline)
  local server = pipeline.server
  for _, slot in ipairs(pipeline.slots) do
    local before = server:parsed_bytes()
    slot.reply = server:receive()
    slot.bytes, slot.refusal = server:parsed_bytes() - before, slot.refusal or client.error_of(slot.reply)
  end
  pipeline.slots = {}
end

--- Adds a command to a pipeline. The slot has its reply after the next wait().
---@param pipeline kv.RedisPipeline
---@param words kv.RedisWords
---@param slot kv.RedisSlot? default: a new one
---@return kv.RedisSlot
function tasks.post(pipeline, words, slot)
  local bytes = pipeline.server.output_bytes
  for _, word in ipairs(words) do bytes = bytes + WORD_BYTES + (type(word) == 'string' and #word or 0) end
  if bytes > PIPELINE_BYTES then drain(pipeline) end
  slot = slot or {}
  pipeline.server:send(words)
  pipeline.slots[#pipeline.slots + 1] = slot
  return slot
end

function tasks.wait() coroutine.yield() end

--- Ends the running task with a result.
---@param result table
function tasks.finish(result) coroutine.yield(result) end

--- Runs `work` for each item, and returns the results in the same order.
---@generic T
---@param items T[]
---@param work fun(item: T): table
---@param pipelines kv.RedisPipeline[]
---@param pulse fun() is called after each round trip
---@return table[]
function tasks.run(items, work, pipelines, pulse)
  local threads, results = {}, {}
  for i = 1, #items do threads[i] = coroutine.create(work) end
  repeat
    local is_done = true
    for i, thread in ipairs(threads) do
      if not results[i] then
        local ok, result = coroutine.resume(thread, items[i])
        if not ok then error(result, 0) end
        results[i], is_done = result, is_done and result ~= nil
      end
    end
    for _, pipeline in ipairs(pipelines) do drain(pipeline) end
    pulse()
  until is_done
  return results
end

return tasks
