-- Shows the output of a statement of the console, for cli/console.c.

local cli = require 'cli'

---@class kv.ConsoleOutput
---@field console_output string  from the node
---@field format string
---@field pages boolean  long output goes to the pager
---@field tries boolean  the statement has called try()

---@param request kv.ConsoleOutput
---@return integer? exit_code
return function(request)
  local function write()
    local text = request.console_output
    cli.format = request.format
    cli.print((text == '' or text:sub(-1) == '\n') and text or text .. '\n')
    return request.tries and require 'console_try'() or nil
  end
  if request.pages then return require 'pager'(write) end
  return write()
end
