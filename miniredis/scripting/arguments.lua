-- Argument checks for the libraries.  Their errors have the text, the name and the line that a C function would give.
--
--   user_script:7: bad argument #1 to 'decode' (string expected, got nil)
--   ^ the line of the script that called       ^ the name by which it called
--
-- Source: Lua 5.1 lauxlib.c.  The script is the first caller on the stack that is not one of our Lua programs.

local getinfo = debug.getinfo
local error, type, tonumber, tostring = error, type, tonumber, tostring
local floor, ceil, format = math.floor, math.ceil, string.format

local checks = {}

-- Return debug information about the script's line, and about the library function that it called.
local function caller()
    local level = 3
    local info = getinfo(level, 'Sl')
    while info and (info.source == '=sandbox' or info.what == 'tail') do
        level = level + 1
        info = getinfo(level, 'Sl')
    end
    return info, getinfo(level - 1, 'n')
end

local function raise(message, info)
    if info and info.currentline > 0 then message = info.short_src .. ':' .. info.currentline .. ': ' .. message end
    error(message, 0)
end

function checks.fail(message, ...)
    local info = caller()
    raise(select('#', ...) > 0 and format(message, ...) or message, info)
end

local function bad_argument(position, reason)
    local info, called = caller()
    if called.namewhat == 'method' then position = position - 1 end
    raise(format("bad argument #%d to '%s' (%s)", position, called.name or '?', reason), info)
end
checks.bad_argument = bad_argument

-- `count` is how many arguments there were.  A missing argument is reported differently from nil.
local function expected(what, position, value, count)
    bad_argument(position, what .. ' expected, got ' .. (position > count and 'no value' or type(value)))
end
checks.expected = expected

function checks.number(position, value, count)
    if type(value) == 'number' then return value end
    local number = type(value) == 'string' and tonumber(value)
    if not number then expected('number', position, value, count) end
    return number
end

function checks.text(position, value, count)
    if type(value) == 'string' then return value end
    if type(value) ~= 'number' then expected('string', position, value, count) end
    return tostring(value)
end

-- Convert a number to a 32-bit int, as a cast in C does.
function checks.int(position, value, count)
    local number = checks.number(position, value, count)
    if number ~= number or number >= 2 ^ 63 or number < -2 ^ 63 then return 0 end
    number = (number < 0 and ceil(number) or floor(number)) % 2 ^ 32
    return number < 2 ^ 31 and number or number - 2 ^ 32
end

return checks
