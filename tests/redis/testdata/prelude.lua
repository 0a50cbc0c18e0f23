-- The functions that the generated programs of programs_test.go use.
local results, out, kept, calls = {}
local function show(v, depth)
  local kind = type(v)
  if kind == 'number' then return v == v and ('%.17g'):format(v) or 'NaN' end
  if kind == 'string' then return '"' .. v end
  if kind == 'boolean' then return tostring(v) end
  if kind ~= 'table' or depth == 0 then return kind end
  local text = '{'
  for k, e in pairs(v) do text = text .. show(k, 0) .. '=' .. show(e, depth - 1) .. ',' end
  return text .. '}'
end
local function log(...)
  for i = 1, select('#', ...) do out[#out + 1] = show(select(i, ...), 2) end
  return ...
end
local function id(...) return ... end
local function tick() calls = calls + 1 if calls > 30 then error('too many calls') end end
local function decode(text) local ok, v = pcall(cjson.decode, text) return ok, ok and v end
local meta = {__call = id, __tostring = function() return 'object' end}
for event in ('add sub mul div mod unm concat eq lt len index newindex'):gmatch('%a+') do
  meta['__' .. event] = function(a, b)
    log(event, a, b)
    if #out % 3 > 0 or event == 'concat' then return event end
  end
end
-- run runs a program and the closures that it has kept. It adds their log and the given result to results.
local function run(program, result, hasLessOrEqual, ...)
  out, kept, calls = {}, {}, 0
  meta.__le = hasLessOrEqual and meta.__add or nil
  log(pcall(program, ...))
  for i = 1, #kept do log(pcall(kept[i])) end
  results[#results + 1] = {out, result}
end
