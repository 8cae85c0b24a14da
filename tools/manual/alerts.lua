-- The generated part of docs/reference/alerts.md, for tools/manual.lua. Each field of a rule must be on one line.

local ENTRY = [[
## %s

%s

**Severity:** %s. **Condition:** fires %s:

```promql
%s
```

**Remedy:** %s
]]

---Converts an annotation to Markdown: templates become placeholders, and paths of the manual become links.
---@param text string
---@return string
local function markdown(text)
  return (text:gsub('{{ %$labels%.(%w+) }}', string.upper):gsub('{{ %$(value).-}}', string.upper)
    :gsub('docs/(%l+/[%w-]+%.md)([#%w-]*)', '[%1](../%1%2)'))
end

---@param rules string the text of config/monitoring/alerts.yml
---@return string
return function(rules)
  local rows, entries = { '| alert | severity | meaning |', '|---|---|---|' }, {}
  for name, rule in rules:gsub('%- alert: ', '\0'):gmatch '%z(%S+)(%Z*)' do
    ---@param key string
    ---@param pattern string captures the value
    ---@return string
    local function field(key, pattern)
      return (assert(rule:match(' ' .. key .. ': ' .. pattern), ('alerts.yml: %s needs "%s", on one line'):format(name, key)))
    end
    local severity, summary = field('severity', '(%l+)'), markdown(field('summary', '"([^\n]+)"\n'))
    local duration = rule:match '\n +for: (%w+)'
    local when = duration and ('when this has held for `%s`'):format(duration) or 'as soon as this holds'
    rows[#rows + 1] = ('| [%s](#%s) | %s | %s |'):format(name, name:lower(), severity, summary)
    entries[#entries + 1] = ENTRY:format(name, summary, severity, when, field('expr', '([^|>\n][^\n]*)\n +%l+:'),
      markdown(field('help', '"([^\n]+)"\n')))
  end
  return table.concat(rows, '\n') .. '\n\n' .. table.concat(entries, '\n')
end
