-- Builds all that a script sees. Scripts share it, so they reach every table through a read-only view.
-- The globals of this file are Lua's own; no script reaches them.
local native = ...
local charge, error, select, type, unpack = native.charge, error, select, type, unpack

-- The state of one script. `protected` resets it.
local command, registered, is_resp3, error_line

local function pick(from, names)
  local picked = {}
  for name in string.gmatch(names, '%S+') do picked[name] = from[name] end
  return picked
end

local G = pick(_G, '_VERSION assert error gcinfo getmetatable ipairs rawequal select tostring type')

---- Read-only views

local behind = {}

local function refuse_change() error('Attempt to modify a readonly table') end

local function view(content)
  local empty = {}
  behind[empty] = content
  return setmetatable(empty, { __index = content, __newindex = refuse_change, __metatable = false })
end

local function writable(t)
  if behind[t] then refuse_change() end
  return t
end

function G.rawset(t, key, value) return rawset(writable(t), key, value) end
function G.setmetatable(t, meta) return setmetatable(writable(t), meta) end
function G.rawget(t, key) return rawget(behind[t] or t, key) end
function G.next(t, key) return next(behind[t] or t, key) end

function G.pairs(t)
  if behind[t] then return G.next, t, nil end
  return pairs(t)
end

---- Errors. `native.caught` raises again when the script is past a limit.

local function checked(ok, ...)
  if ok then return true, ... end
  return false, native.caught((...))
end

local function unwrapped(ok, ...)
  if ok then return true, ... end
  local failure = native.caught((...))
  return false, type(failure) == 'table' and rawget(failure, 'err') or failure
end

local function handled(handler, ok, ...)
  if ok then return true, ... end
  return false, (select(2, checked(pcall(handler, ...))))
end

local function raised(ok, ...)
  if ok then return ... end
  error((...), 0)
end

function G.pcall(...) return unwrapped(pcall(...)) end

-- Lua would run the handler inside the hook, where no instruction counts.
function G.xpcall(f, handler) return handled(handler, checked(pcall(f))) end

local coroutines = pick(coroutine, 'running status yield')

function coroutines.create(f)
  -- A new coroutine runs for a while before the hook sees it.
  charge(200)
  return coroutine.create(f)
end

function coroutines.resume(...) return checked(coroutine.resume(...)) end

function coroutines.wrap(f)
  local thread = coroutines.create(f)
  return function(...) return raised(coroutines.resume(thread, ...)) end
end

---- Lua's functions in C. The hook sees no work of theirs, so they pay here for long strings and tables.

local function size(value) return type(value) == 'table' and #value or 0 end

local function paid(text)
  if #text > 256 then charge(#text / 4) end
  return text
end

function G.tonumber(value, base)
  if type(value) == 'string' and #value > 256 then paid(value) end
  return tonumber(value, base)
end

-- C would wrap an index that is too large for it.
local function index(value, default)
  if value == nil then return default end
  local number = G.tonumber(value)
  if number and number > -2 ^ 30 and number < 2 ^ 30 then return number end
  error('bad argument (index is no number or out of range)')
end

local function pay_range(first, last)
  if last - first > 64 then charge(2 * (last - first)) end
end

-- Rust can hold fewer values at once than Lua can pass, so many travel in a table.
local function variadic(f)
  return function(...) return f({ ... }, select('#', ...)) end
end

local function spread(list, count) return unpack(list, 1, count) end

function G.unpack(t, first, last)
  if first == nil and last == nil then return unpack(t) end
  return unpack(t, index(first, 1), index(last, size(t)))
end

function G.collectgarbage(option) return option == 'count' and collectgarbage('count') or 0 end
function G.loadstring(source) return native.loadstring(source, G._G) end

function G.load(reader)
  if type(reader) ~= 'function' then
    error("bad argument #1 to 'load' (function expected, got " .. type(reader) .. ')')
  end
  local pieces = {}
  repeat
    local ok, piece = G.pcall(reader)
    if not ok then return nil, piece end
    if piece ~= nil and type(piece) ~= 'string' then return nil, 'reader function must return a string' end
    pieces[#pieces + 1] = piece
  until piece == nil or piece == ''
  return G.loadstring(table.concat(pieces))
end

local strings = pick(string, 'byte char len sub')
strings.find, strings.match, strings.rep = native.find, native.match, native.rep

for name, make in pairs(pick(string, 'format lower reverse upper')) do
  strings[name] = function(...) return paid(make(...)) end
end

function strings.gmatch(text, pattern)
  if string.sub(pattern, 1, 1) == '^' then pattern = '%' .. pattern end
  local next_match, offset = native.next_match, 0
  local function advanced(next_offset, ...)
    offset = next_offset
    return ...
  end
  return function()
    if offset then return advanced(next_match(text, pattern, offset)) end
  end
end
strings.gfind = strings.gmatch

-- Rust never calls back into a script, so a script cannot nest its frames.
function strings.gsub(text, pattern, with, most)
  local kind = type(with)
  if kind ~= 'table' and kind ~= 'function' then return native.gsub(text, pattern, with, most) end
  local each = native.matches(text, pattern, most)
  for at, captures in ipairs(each) do
    if kind == 'table' then each[at] = with[captures[1]] else each[at] = with(unpack(captures)) end
  end
  return native.gsub(text, pattern, each, most)
end

local tables = pick(table, 'getn')

function tables.concat(t, between, first, last)
  pay_range(index(first, 1), index(last, size(t)))
  return table.concat(t, between, first, last)
end

function tables.insert(t, ...)
  if select('#', ...) == 2 then pay_range(index((...)), size(t)) end
  return table.insert(writable(t), ...)
end

function tables.remove(t, at)
  if at then pay_range(index(at), size(t)) end
  return table.remove(t, at)
end

function tables.sort(t, is_less)
  return table.sort(t, is_less and function(a, b) return is_less(a, b) end or function(a, b) return a < b end)
end

function tables.foreach(t, f) return table.foreach(t, function(...) return f(...) end) end
function tables.foreachi(t, f) return table.foreachi(t, function(...) return f(...) end) end

function tables.maxn(t)
  local largest = 0
  for key in pairs(t) do
    if type(key) == 'number' and key > largest then largest = key end
  end
  return largest
end

math.random, math.randomseed = native.random, native.randomseed

---- The libraries of Redis

local bit = pick(native, 'arshift bnot bswap lshift rol ror rshift tobit tohex')

for name, join in pairs(pick(native, 'band bor bxor')) do
  local function fold(a, b, c, ...)
    if c ~= nil then return fold(join(a, b), c, ...) end
    return join(a, b or name == 'band' and -1 or 0)
  end
  bit[name] = fold
end

local cjson = { encode = native.json_encode, decode = native.json_decode, null = native.null }

local cmsgpack = { pack = variadic(native.msgpack_pack) }
function cmsgpack.unpack_limit(data, most, offset) return spread(native.msgpack_unpack(data, most, offset)) end
function cmsgpack.unpack_one(data, offset) return cmsgpack.unpack_limit(data, 1, offset) end
function cmsgpack.unpack(data) return select(2, cmsgpack.unpack_limit(data)) end

local struct = { size = native.struct_size }
function struct.pack(format, ...) return native.struct_pack(format, { ... }) end
function struct.unpack(format, data, at) return spread(native.struct_unpack(format, data, at)) end

local redis = {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = native.version, REDIS_VERSION_NUM = 0x070400,
}

local function demand(condition, why)
  if not condition then error({ err = 'ERR ' .. why }) end
end

function redis.call(...)
  local reply, has_failed = command({ ... }, select('#', ...), is_resp3)
  if has_failed then error(reply) end
  return reply
end

function redis.pcall(...) return (command({ ... }, select('#', ...), is_resp3)) end

function redis.acl_check_cmd(...)
  local reply, has_failed = command({ ... }, select('#', ...), is_resp3, true)
  if has_failed then error(reply) end
  return reply == 1
end

function redis.status_reply(text)
  return type(text) == 'string' and { ok = text } or { err = 'ERR wrong number or type of arguments' }
end

function redis.error_reply(text)
  if type(text) ~= 'string' then return redis.status_reply() end
  text = strings.match(text, '^%-?(.-)[\r\n]*$')
  return { err = strings.find(text, ' ') and text or 'ERR ' .. text }
end

function redis.sha1hex(...)
  demand(select('#', ...) == 1, 'wrong number of arguments')
  return native.sha1hex(... or '')
end

function redis.log(level, ...)
  demand(select('#', ...) > 0, 'redis.log() requires two arguments or more.')
  demand(type(level) == 'number' and level >= 0 and level <= 3, 'Invalid debug level.')
  local words = {}
  for at = 1, select('#', ...) do words[at] = tostring((select(at, ...))) end
  native.log(tables.concat(words, ' '))
end

function redis.setresp(version)
  demand(version == 2 or version == 3, 'RESP version must be 2 or 3.')
  is_resp3 = version == 3
end

function redis.replicate_commands() return true end

function redis.set_repl(mode)
  demand(mode == redis.REPL_ALL or mode == redis.REPL_REPLICA, 'Shoal replicates every write of a script.')
end

local function new_function(name, callback, description, flags)
  demand(type(name) == 'string', 'function_name argument given to redis.register_function must be a string')
  demand(strings.find(name, '^[%w_]+$'),
    'Function names can only contain letters, numbers, or underscores(_) and must be at least one character long')
  demand(type(callback) == 'function', 'callback argument given to redis.register_function must be a function')
  demand(not description or type(description) == 'string',
    'description argument given to redis.register_function must be a string')
  demand(type(flags) == 'table', 'flags argument to redis.register_function must be a table representing function flags')
  local made = { name, description or false, {}, callback = callback }
  for at, flag in ipairs(flags) do
    demand(native.flags[flag], 'unknown flag given')
    made[3][at], made.no_writes = flag, made.no_writes or flag == 'no-writes'
  end
  return made
end

function redis.register_function(first, callback)
  demand(registered, 'redis.register_function can only be called on FUNCTION LOAD command')
  local given = type(first) == 'table' and first or { function_name = first, callback = callback }
  local made = new_function(given.function_name, given.callback, given.description, given.flags or {})
  local name = string.lower(made[1])
  demand(not registered.by_name[name], 'Function already exists in the library')
  registered.by_name[name], registered[#registered + 1] = made, made
end

---- Globals

for name, library in pairs {
  _G = G, bit = bit, cjson = cjson, cmsgpack = cmsgpack, coroutine = coroutines, math = math,
  os = pick(native, 'clock'), redis = redis, server = redis, string = strings, struct = struct, table = tables,
} do
  G[name] = view(library)
end

setmetatable(G, {
  __index = function(_, name) error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'") end,
})

local string_meta = getmetatable('')
string_meta.__index, string_meta.__metatable = strings, view { __index = G.string }

---- What the interpreter calls

local function note_line(failure)
  error_line = native.line()
  return failure
end

local function protected(f)
  is_resp3, error_line = false, nil
  local ok, result = xpcall(f, note_line)
  return ok, result, error_line, is_resp3
end

local function run(bridge, f, keys, arguments, is_script)
  command, registered = bridge, nil
  if not is_script then return protected(function() return f(keys, arguments) end) end
  G.KEYS, G.ARGV = keys, arguments
  return protected(f)
end

local function no_command() demand(false, 'A library cannot run commands while it loads') end

local function load(library)
  command, registered, G.KEYS, G.ARGV = no_command, { by_name = {} }, nil, nil
  return protected(function()
    library()
    return registered
  end)
end

return G._G, run, load
