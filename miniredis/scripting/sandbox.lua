-- The sandbox: what a script may see of Lua, and what it is given beside it.
--
-- Redis patched Lua to make tables read-only.  Here a script sees an empty table in place of each library: its metatable
-- reads from the real table and refuses writes.  `pairs`, `next`, `rawget`, `rawset`, `setmetatable` and `getmetatable` know
-- such tables, so that no script leaves a trace for the next.  The next may run with the permissions of another user, so a
-- script must never get hold of a real table.
--
-- Three rules keep Python and Lua apart:
--
--     only Lua functions are visible    a Python object shows its attributes, and from there the whole interpreter
--     failures cross as values          a Python exception would arrive as userdata, so a Python function that fails returns
--                                       nil and the reason, and the error is raised here
--     the hook follows coroutines       Lua counts instructions per coroutine, so each new one gets the hook too
--
-- The chunk returns four functions to Python: `compile` and `run` for scripts, `load_library` and `call` for functions.

local python, program = ...

local getinfo, sethook = debug.getinfo, debug.sethook
local error, type, rawset, setmetatable, getmetatable, newproxy = error, type, rawset, setmetatable, getmetatable, newproxy
local next, select, tonumber, tostring, xpcall, rawget = next, select, tonumber, tostring, xpcall, rawget
local loadstring, setfenv, getfenv, ipairs, pcall = loadstring, setfenv, getfenv, ipairs, pcall
local dump, byte, concat, unpack = string.dump, string.byte, table.concat, unpack
local lua_globals = _G

local function our(name) return loadstring(program(name)) end
local checks = our('arguments')()

-- Read-only tables -----------------------------------------------------------------------------------------------------

local behind = setmetatable({}, {__mode = 'k'})         -- read-only table -> the real one
local READONLY = 'Attempt to modify a readonly table'

local function readonly() error(READONLY, 2) end

local function protect(real)
    local front = setmetatable({}, {__index = real, __newindex = readonly})
    behind[front] = real
    return front
end

-- `table.insert` ignores metatables, so it can write into the empty table itself.  That is undone after each script.
local function empty_fronts()
    for front in next, behind do
        for key in next, front do rawset(front, key, nil) end
    end
end

-- redis ----------------------------------------------------------------------------------------------------------------

local redis = {
    LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
    REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
    REDIS_VERSION = python.version, REDIS_VERSION_NUM = python.version_number,
}
-- lupa needs quadratic time for the arguments of a call, so more than DIRECT_MAX of them are passed in a table.
local python_call, python_call_many, DIRECT_MAX = python.call, python.call_many, 32

function redis.call(...)
    local value, failure, counted                        -- counted: the error is already in the statistics
    if select('#', ...) > DIRECT_MAX then
        value, failure, counted = python_call_many(select('#', ...), {...})
    else
        value, failure, counted = python_call(...)
    end
    if not failure then return value end
    error({err = failure, ignore_error_stats_update = counted}, 0)
end

function redis.pcall(...)
    local value, failure, counted                        -- counted: the error is already in the statistics
    if select('#', ...) > DIRECT_MAX then
        value, failure, counted = python_call_many(select('#', ...), {...})
    else
        value, failure, counted = python_call(...)
    end
    if not failure then return value end
    return {err = failure, ignore_error_stats_update = counted}
end

local function refuse(message) error({err = 'ERR ' .. message}, 0) end

local function whole(value)                             -- convert any argument to an int, as in C
    return checks.int(1, tonumber(value) or 0, 1)
end

function redis.error_reply(...)
    local text = ...
    if select('#', ...) ~= 1 or type(text) ~= 'string' then return {err = 'ERR wrong number or type of arguments'} end
    local code, rest = text:match('^%-?([^ %z]*) ([^%z]*)')
    if not code then code, rest = 'ERR', text:match('^%-?([^%z]*)') end
    return {err = code .. ' ' .. rest:match('^[\r\n]*(.-)[\r\n]*$')}
end

function redis.status_reply(...)
    local text = ...
    if select('#', ...) ~= 1 or type(text) ~= 'string' then return {err = 'ERR wrong number or type of arguments'} end
    return {ok = text}
end

function redis.sha1hex(...)
    if select('#', ...) ~= 1 then refuse('wrong number of arguments') end
    local text = ...
    return python.sha1hex((type(text) == 'string' or type(text) == 'number') and tostring(text) or '')
end

function redis.log(...)
    local count, level = select('#', ...), tonumber((...))
    if count < 2 then refuse('redis.log() requires two arguments or more.') end
    if not level then refuse('First argument must be a number (log level).') end
    level = whole(level)
    if level < 0 or level > 3 then refuse('Invalid debug level.') end
    local words = {}
    for _, word in next, {select(2, ...)} do
        if type(word) == 'string' or type(word) == 'number' then words[#words + 1] = tostring(word) end
    end
    python.log(level, concat(words, ' '))
end

function redis.setresp(...)
    if select('#', ...) ~= 1 then refuse('redis.setresp() requires one argument.') end
    local protocol = whole((...))
    if protocol ~= 2 and protocol ~= 3 then refuse('RESP version must be 2 or 3.') end
    python.set_protocol(protocol)
end

function redis.set_repl(...)
    if select('#', ...) ~= 1 then refuse('redis.set_repl() requires two arguments.') end
    local where = whole((...))
    if where < 0 or where > redis.REPL_ALL then
        refuse('Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.')
    end
    python.set_replication(where)
end

function redis.acl_check_cmd(...)
    local allowed, failure = python.may_call(...)
    if failure then error({err = failure}, 0) end
    return allowed
end

function redis.replicate_commands() return true end
function redis.breakpoint() return false end
function redis.debug() end

-- The other libraries --------------------------------------------------------------------------------------------------

local null = newproxy(true)                             -- a value of its own kind, as C's null pointer is
getmetatable(null).__tostring = function() return 'userdata: (nil)' end

local bit = our('bit')(checks)
local cjson = our('cjson')(checks, behind, null)
local cmsgpack = our('cmsgpack')(checks, behind, python.float_bytes, python.float_number)
local struct = our('struct')(checks, bit.band, python.float_bytes, python.float_number)

local mathematics = {}
for name, value in next, math do mathematics[name] = value end
local random_fraction, floor = python.random_fraction, math.floor

function mathematics.random(...)
    local count, low, high = select('#', ...), ...
    if count == 0 then return random_fraction() end
    if count > 2 then checks.fail('wrong number of arguments') end
    low = checks.int(1, low, count)
    if count == 1 then low, high = 1, low else high = checks.int(2, high, count) end
    if low > high then checks.bad_argument(count, 'interval is empty') end
    return floor(random_fraction() * (high - low + 1)) + low
end

function mathematics.randomseed(...) python.random_seed(checks.int(1, (...), select('#', ...))) end

-- Lua's basic functions, adapted to read-only tables -------------------------------------------------------------------

local globals = {
    assert = assert, collectgarbage = collectgarbage, error = error, gcinfo = gcinfo, ipairs = ipairs, rawequal = rawequal,
    select = select, tonumber = tonumber, tostring = tostring, type = type, xpcall = xpcall, _VERSION = _VERSION,
}

local function a_table(value, count)
    if type(value) ~= 'table' then checks.expected('table', 1, value, count) end
    return behind[value] or value
end

local function writable(value, count)
    if a_table(value, count) ~= value then error(READONLY, 0) end
end

function globals.next(...)
    local values, key = ...
    return next(a_table(values, select('#', ...)), key)
end

function globals.pairs(...)
    local values = ...
    return a_table(values, select('#', ...)) == values and next or globals.next, values, nil
end

-- Lua 5.1 computes the number of results in a C int.  If that overflows, it writes beyond its stack (CVE-2025-46817).
local STACK_MAX = 8000                                  -- the arguments and results of a C function together
function globals.unpack(...)
    local count, values, first, last = select('#', ...), ...
    if type(values) ~= 'table' then checks.expected('table', 1, values, count) end
    if count == 1 and #values < STACK_MAX then return unpack(values) end
    first = first == nil and 1 or checks.int(2, first, count)
    last = last == nil and #values or checks.int(3, last, count)
    local arguments, results = 3, last - first + 1
    if arguments + results > STACK_MAX then checks.fail('too many results to unpack') end
    return unpack(values, first, last)
end

function globals.rawget(...)
    local values, key = ...
    values = a_table(values, select('#', ...))
    if select('#', ...) < 2 then checks.bad_argument(2, 'value expected') end
    return rawget(values, key)
end

function globals.rawset(...)
    local values, key, value = ...
    writable(values, select('#', ...))
    if key == '__gc' then return values end             -- see newproxy
    return rawset(values, key, value)
end

function globals.setmetatable(...)
    local values, metatable = ...
    writable(values, select('#', ...))
    if type(metatable) ~= 'table' and (metatable ~= nil or select('#', ...) < 2) then
        checks.bad_argument(2, 'nil or table expected')
    end
    return setmetatable(values, metatable)
end

-- The error of a command is a table.  A script that catches it is given its text, as before Redis 7.
local function caught(ok, ...)
    local failure = ...
    if ok or type(failure) ~= 'table' then return ok, ... end
    local text = failure.err
    if type(text) == 'string' or type(text) == 'number' then return false, text end
    return false, failure, text
end
function globals.pcall(...) return caught(pcall(...)) end

-- A proxy may not have a finalizer, because it could run at any time, and without the hook that ends an endless loop.
local function without_finalizer(metatable, key, value)
    if key ~= '__gc' then rawset(metatable, key, value) end
end
function globals.newproxy(model)
    if model == null then checks.bad_argument(1, 'boolean or proxy expected') end
    local made = newproxy(model)
    if model == true then setmetatable(getmetatable(made), {__newindex = without_finalizer, __metatable = false}) end
    return made
end

-- Globals of functions -------------------------------------------------------------------------------------------------

local environment                                       -- what a script sees as its globals
local changed = false                                   -- whether setfenv has changed a function's globals

local function function_at(level, name)                 -- a level counts from the script that asks
    if type(level) == 'function' then return level end
    level = checks.int(1, level == nil and 1 or level, 1)
    if level < 0 then checks.bad_argument(1, 'level must be non-negative') end
    local info = level > 0 and getinfo(level + 2, 'f')
    if level > 0 and not info then checks.bad_argument(1, 'invalid level') end
    return info and info.func
end

function globals.getfenv(level)
    local body = function_at(level)
    local found = body and getfenv(body) or environment
    return found == lua_globals and environment or found
end

function globals.setfenv(level, values)
    if type(values) ~= 'table' then checks.expected('table', 2, values, 2) end
    local body = function_at(level)
    if not body or getfenv(body) == lua_globals then
        checks.fail("'setfenv' cannot change environment of given object")
    end
    changed = true
    return setfenv(body, values)
end

local TEXT_MAX = 2 ^ 30                                 -- Lua's lexer counts in C ints (CVE-2025-46819)

-- Precompiled chunks are not checked by Lua and can break it, so only source text is accepted.
local function compiled(text, name)
    if #text >= TEXT_MAX then return nil, 'chunk is too large' end
    if byte(text, 1) == 27 then text = ' ' .. text end
    local chunk, failure = loadstring(text, name)
    if not chunk then return nil, failure end
    return setfenv(loadstring(python.without_tail_calls(dump(chunk)), name), environment)
end

function globals.loadstring(...)
    local text, name = ...
    text = checks.text(1, text, select('#', ...))
    return compiled(text, name == nil and text or checks.text(2, name, 2))
end

function globals.load(...)
    local pieces, name = ...
    if type(pieces) ~= 'function' then checks.expected('function', 1, pieces, select('#', ...)) end
    local text = {}
    while true do
        local piece = pieces()
        if piece == nil or piece == '' then break end
        text[#text + 1] = piece
    end
    return compiled(concat(text), name or '=(load)')
end

-- Instructions counted, in every coroutine -----------------------------------------------------------------------------

local INSTRUCTIONS = 100000
local python_tick = python.tick
local killed                                            -- the error that ends the script, once it is to end

-- A script's own `pcall` could catch that error, so it is raised again at every line of the script.
local function on_line()
    if getinfo(2, 'S').source ~= '=sandbox' then error({err = killed}, 0) end
end

local function on_count()
    killed = python_tick(INSTRUCTIONS)
    if killed then
        sethook(on_line, 'l')
        error({err = killed}, 0)
    end
end

local coroutines = {}
for name, value in next, coroutine do coroutines[name] = value end
local create, resume = coroutine.create, coroutine.resume

function coroutines.create(body)
    if type(body) ~= 'function' then checks.bad_argument(1, 'Lua function expected') end
    local made = create(body)
    sethook(made, on_count, '', INSTRUCTIONS)
    return made
end

local function passed(ok, ...)
    if ok then return ... end
    if type((...)) == 'string' then checks.fail((...)) end
    error((...), 0)
end

function coroutines.wrap(body)
    local made = coroutines.create(body)
    return function(...) return passed(resume(made, ...)) end
end

-- Put together ---------------------------------------------------------------------------------------------------------

for name, library in next, {redis = redis, cjson = cjson, cmsgpack = cmsgpack, struct = struct, bit = bit, string = string,
                            math = mathematics, table = table, coroutine = coroutines} do
    globals[name] = protect(library)
end
if python.cpu_seconds then                              -- since Redis 7.4, the library `os` has this one function
    globals.os = protect({clock = function() return (python.cpu_seconds()) end})
end
getmetatable('').__index = globals.string

environment = protect(globals)
globals._G = environment
local nonexistent = {__index = function(_, name)
    if type(name) ~= 'string' and type(name) ~= 'number' then
        error('Second argument to luaProtectedTableError must be a string or number', 2)
    end
    error("Script attempted to access nonexistent global variable '" .. name .. "'", 2)
end}
setmetatable(globals, nonexistent)

local metatable_of_strings, metatable_of_globals = protect({__index = globals.string}), protect(nonexistent)
function globals.getmetatable(...)
    local value = ...
    if select('#', ...) == 0 then checks.bad_argument(1, 'value expected') end
    if type(value) == 'string' then return metatable_of_strings end
    if value == environment then return metatable_of_globals end
    if value == null or behind[value] then return nil end
    return getmetatable(value)
end

-- Return the text of an error, and the line of the script in which it was raised.
local function handler(failure)
    local level = 2
    local info = getinfo(level, 'Sl')
    while info and (info.what == 'C' or info.what == 'tail' or info.source == '=sandbox') do
        level = level + 1
        info = getinfo(level, 'Sl')
    end
    local text, counted                                 -- counted: the error is already in the statistics
    if type(failure) == 'table' then
        text, counted = rawget(failure, 'err'), rawget(failure, 'ignore_error_stats_update') == true
        text = (type(text) == 'string' or type(text) == 'number') and tostring(text) or 'ERR unknown error'
    else
        text = 'ERR ' .. tostring(failure)
    end
    return {text, info and info.source, info and info.currentline, counted}
end

local function compile(text)
    return compiled(text, '@user_script')
end

-- Run `body` and return its result.  If it fails, return nil, the error's text, and where it was raised.
local function attempt(body)
    local ok, result = xpcall(body, handler) if killed then sethook() end       -- on one line, so that no line hook runs
    globals.KEYS, globals.ARGV = nil, nil
    empty_fronts()
    if changed then
        setfenv(body, environment)
        changed = false
    end
    if killed then
        killed = nil
        sethook(on_count, '', INSTRUCTIONS)
    end
    if ok then return result end
    if type(result) ~= 'table' then result = {'ERR ' .. tostring(result)} end       -- the handler itself has failed
    return nil, result[1], result[2], result[3], result[4]
end

local function run(chunk, keys, arguments)
    globals.KEYS, globals.ARGV = keys, arguments
    return attempt(chunk)
end

-- Libraries of functions -----------------------------------------------------------------------------------------------

local function call(callback, keys, arguments)
    return attempt(function() return callback(keys, arguments) end)
end

-- The text of a library is run again at every start, so it must not touch the data.  It sees one global, `redis`, which holds
-- only the constants, `log` and `register_function`.
local loading_redis, registration = {log = redis.log}, our('registration')(refuse)
local register                                          -- Python's function, while a library is being loaded
for name, value in next, redis do
    if name:match('^LOG_') or name:match('^REDIS_') then loading_redis[name] = value end
end

function loading_redis.register_function(...)
    if not register then refuse('redis.register_function can only be called on FUNCTION LOAD command') end
    local failure = register(registration(...))
    if failure then error({err = failure}, 0) end
end

local loading_globals = setmetatable({redis = protect(setmetatable(loading_redis, nonexistent))}, nonexistent)

-- Run the text of a library.  Returns the text of an error, or nil.
local function load_library(text, python_register)
    local chunk, failure = compiled(text, '@user_function')
    if not chunk then return 'ERR Error compiling function: ' .. failure end
    register, getmetatable(environment).__index = python_register, loading_globals
    local _, failure = attempt(chunk)
    register, getmetatable(environment).__index = nil, globals
    return failure and 'ERR Error registering functions: ' .. failure
end

sethook(on_count, '', INSTRUCTIONS)
return compile, run, load_library, call
