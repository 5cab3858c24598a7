-- The cjson library: JSON text and Lua tables.
--
-- A table is an array if its keys are positive integers; holes become null, and too many of them are an error.  An empty
-- table is {}.  In tables null is `cjson.null`, because a field that is nil does not exist.  Some numbers are
-- read although they are not JSON (nan, 0x10, +5, 007), because C's strtod reads them.
--
-- Source: Lua CJSON 2.1 manual; Redis 7.2 deps/lua/src/lua_cjson.c for the texts and the limits.

local checks, behind, null = ...

local type, next, tonumber, select = type, next, tonumber, select
local byte, char, find, format, gsub, match, sub = string.byte, string.char, string.find, string.format, string.gsub,
    string.match, string.sub
local concat, floor, huge = table.concat, math.floor, math.huge
local fail, bad_argument = checks.fail, checks.bad_argument
local INT_MAX = 2 ^ 31 - 1

-- Tables to text -------------------------------------------------------------------------------------------------------

local escapes = {['"'] = '\\"', ['\\'] = '\\\\', ['/'] = '\\/', ['\b'] = '\\b', ['\t'] = '\\t', ['\n'] = '\\n',
                 ['\f'] = '\\f', ['\r'] = '\\r', ['\127'] = '\\u007f'}
for code = 0, 31 do escapes[char(code)] = escapes[char(code)] or format('\\u%04x', code) end

local function quoted(text)
    if find(text, '[%c"/\\]') then text = gsub(text, '[%c"/\\]', escapes) end
    return '"' .. text .. '"'
end

local function cannot(value, reason)
    fail('Cannot serialise ' .. type(value) .. ': ' .. reason)
end

local function number_text(number, settings)
    if number ~= number or number == huge or number == -huge then
        local allowed = settings.encode_invalid_numbers
        if allowed == 'null' then return 'null' end
        if not allowed then cannot(number, 'must not be NaN or Inf') end
        if number ~= number then return 'nan' end
    end
    return format(settings.number_format, number)
end

-- Return the highest index of an array, or 0 for a table that is not an array.
local function array_length(values, settings)
    local highest, count = 0, 0
    for key in next, values do
        if type(key) ~= 'number' or key < 1 or floor(key) ~= key then return 0 end
        if key > highest then highest = key end
        count = count + 1
    end
    local ratio = settings.sparse_ratio
    if ratio > 0 and highest > count * ratio and highest > settings.sparse_safe then
        if not settings.sparse_convert then cannot(values, 'excessively sparse array') end
        return 0
    end
    return highest
end

-- Write `value` after the first `count` pieces, and return the new count.
local function write(value, pieces, count, depth, settings)
    local kind = type(value)
    if kind == 'string' then
        pieces[count + 1] = quoted(value)
    elseif kind == 'number' then
        pieces[count + 1] = number_text(value, settings)
    elseif kind == 'boolean' then
        pieces[count + 1] = value and 'true' or 'false'
    elseif value == nil or value == null then
        pieces[count + 1] = 'null'
    elseif kind ~= 'table' then
        cannot(value, 'type not supported')
    else
        value, depth = behind[value] or value, depth + 1
        if depth > settings.encode_max_depth then fail('Cannot serialise, excessive nesting (%d)', depth) end
        local length = array_length(value, settings)
        if length > 0 then
            for index = 1, length do
                pieces[count + 1] = index == 1 and '[' or ','
                count = write(rawget(value, index), pieces, count + 1, depth, settings)
            end
            pieces[count + 1] = ']'
            return count + 1
        end
        local before = '{'
        for key, item in next, value do
            if type(key) == 'string' then
                pieces[count + 1] = before .. quoted(key) .. ':'
            elseif type(key) == 'number' then
                pieces[count + 1] = before .. '"' .. number_text(key, settings) .. '":'
            else
                cannot(key, 'table key must be a number or string')
            end
            count = write(item, pieces, count + 1, depth, settings)
            before = ','
        end
        pieces[count + 1] = before == '{' and '{}' or '}'
    end
    return count + 1
end

-- Text to tables -------------------------------------------------------------------------------------------------------

local QUOTE, BACKSLASH, MINUS, ZERO, NINE = byte('"\\-09', 1, 5)
local OPEN_OBJECT, CLOSE_OBJECT, OPEN_ARRAY, CLOSE_ARRAY, COLON, COMMA = byte('{}[]:,', 1, 6)
local TOKENS = {[OPEN_OBJECT] = 'T_OBJ_BEGIN', [CLOSE_OBJECT] = 'T_OBJ_END', [OPEN_ARRAY] = 'T_ARR_BEGIN',
                [CLOSE_ARRAY] = 'T_ARR_END', [COLON] = 'T_COLON', [COMMA] = 'T_COMMA'}
local WORDS = {t = {'true', true}, f = {'false', false}, n = {'null', null}}
local UNESCAPED = {['"'] = '"', ['\\'] = '\\', ['/'] = '/', b = '\b', t = '\t', n = '\n', f = '\f', r = '\r'}

-- Each of these functions takes the text and a position in it.  It returns the value at that position and the position
-- behind the value; or nil, the reason why there is no value, and the position of the mistake.

local function utf8(code)
    if code < 0x80 then return char(code) end
    local tail = char(0x80 + code % 0x40)
    code = floor(code / 0x40)
    if code < 0x20 then return char(0xC0 + code) .. tail end
    tail = char(0x80 + code % 0x40) .. tail
    code = floor(code / 0x40)
    if code < 0x10 then return char(0xE0 + code) .. tail end
    return char(0xF0 + floor(code / 0x40), 0x80 + code % 0x40) .. tail
end

local function read_unicode(text, at)
    local code = tonumber(match(text, '^\\u(%x%x%x%x)', at) or '', 16)
    if not code or code >= 0xDC00 and code < 0xE000 then return nil end
    if code < 0xD800 or code >= 0xE000 then return utf8(code), at + 6 end
    local low = tonumber(match(text, '^\\u(%x%x%x%x)', at + 6) or '', 16)
    if not low or low < 0xDC00 or low >= 0xE000 then return nil end
    return utf8((code - 0xD800) * 0x400 + low - 0xDC00 + 0x10000), at + 12
end

local function read_string(text, at)
    local start = at + 1
    local stop = find(text, '["\\%z]', start)
    if stop and byte(text, stop) == QUOTE then return sub(text, start, stop - 1), stop + 1 end
    local pieces = {}
    while stop and byte(text, stop) == BACKSLASH do
        pieces[#pieces + 1] = sub(text, start, stop - 1)
        local letter = sub(text, stop + 1, stop + 1)
        if letter == 'u' then
            pieces[#pieces + 1], start = read_unicode(text, stop)
            if not start then return nil, 'invalid unicode escape code', stop end
        else
            pieces[#pieces + 1], start = UNESCAPED[letter], stop + 2
            if not UNESCAPED[letter] then return nil, 'invalid escape code', stop end
        end
        stop = find(text, '["\\%z]', start)
    end
    if not stop or byte(text, stop) ~= QUOTE then return nil, 'unexpected end of string', stop or #text + 1 end
    pieces[#pieces + 1] = sub(text, start, stop - 1)
    return concat(pieces), stop + 1
end

-- Read as much of the text as strtod would accept as a number.
local function read_number(text, at, settings)
    local digits = match(text, '^[+-]?()', at)
    if not settings.decode_invalid_numbers and (digits > at and byte(text, at) ~= MINUS
            or find(text, '^0[xX%d]', digits) or find(text, '^[iInN]', digits)) then
        return nil, 'invalid number', at
    end
    local stop = match(text, '^0[xX]%x+%.?%x*()', digits) or match(text, '^0[xX]%.%x+()', digits)
    if stop then
        stop = match(text, '^[pP][+-]?%d+()', stop) or stop
    else
        stop = match(text, '^%d+%.?%d*()', digits) or match(text, '^%.%d+()', digits)
        if stop then
            stop = match(text, '^[eE][+-]?%d+()', stop) or stop
        else
            stop = match(text, '^[iI][nN][fF][iI][nN][iI][tT][yY]()', digits) or match(text, '^[iI][nN][fF]()', digits)
                or match(text, '^[nN][aA][nN]()', digits)
        end
    end
    if not stop then return nil, 'invalid number', at end
    return tonumber(sub(text, at, stop - 1)), stop
end

local function read_scalar(text, at, first, settings)
    if first == QUOTE then return read_string(text, at) end
    if first >= ZERO and first <= NINE or first == MINUS then return read_number(text, at, settings) end
    local word = WORDS[char(first)]
    if word and sub(text, at, at + #word[1] - 1) == word[1] then return word[2], at + #word[1] end
    if settings.decode_invalid_numbers and (first == 43 or find(text, '^[iI][nN][fF]', at)   -- a plus
            or find(text, '^[nN][aA][nN]', at)) then
        return read_number(text, at, settings)
    end
    return nil, 'invalid token', at
end

-- Raise the error that something other than `expected` is at the position `at`, or behind the white space there.
local function unexpected(expected, text, at, settings)
    at = find(text, '[^ \t\n\r]', at) or #text + 1
    local first = byte(text, at) or 0
    local found = first == 0 and 'T_END' or TOKENS[first]
    if not found then
        local value, problem, where = read_scalar(text, at, first, settings)
        if where then
            found, at = problem, where
        else
            found = type(value) == 'userdata' and 'T_NULL' or 'T_' .. type(value):upper()
        end
    end
    fail('Expected %s but found %s at character %d', expected, found, at)
end

-- Skip white space from `at` on.  Returns the position of the next character and its code, which is 0 at the end.
local function skip(text, at)
    local first = byte(text, at)
    if first == 32 or first and first <= 13 then
        at = find(text, '[^ \t\n\r]', at) or #text + 1
        first = byte(text, at)
    end
    return at, first or 0
end

local function read(text, at, depth, settings)
    local first
    at, first = skip(text, at)
    if first ~= OPEN_OBJECT and first ~= OPEN_ARRAY then
        if first == 0 or TOKENS[first] then unexpected('value', text, at, settings) end
        local value, after, where = read_scalar(text, at, first, settings)
        if where then unexpected('value', text, at, settings) end
        return value, after
    end
    depth = depth + 1
    if depth > settings.decode_max_depth then
        fail('Found too many nested data structures (%d) at character %d', depth, at)
    end
    local values, index, mark = {}, 0, nil
    local closing = first == OPEN_OBJECT and CLOSE_OBJECT or CLOSE_ARRAY
    at, mark = skip(text, at + 1)
    if mark == closing then return values, at + 1 end
    while true do
        local key
        if first == OPEN_ARRAY then
            index = index + 1
            key = index
        else
            local after, where
            at, mark = skip(text, at)
            if mark == QUOTE then key, after, where = read_string(text, at) end
            if not key or where then unexpected('object key string', text, at, settings) end
            at, mark = skip(text, after)
            if mark ~= COLON then unexpected('colon', text, at, settings) end
            at = at + 1
        end
        values[key], at = read(text, at, depth, settings)
        at, mark = skip(text, at)
        at = at + 1
        if mark == closing then return values, at end
        if mark ~= COMMA then
            unexpected(first == OPEN_OBJECT and 'comma or object end' or 'comma or array end', text, at - 1, settings)
        end
    end
end

-- The library, with settings of its own --------------------------------------------------------------------------------

-- Create an instance of the library.  Each instance has its own settings.
local function new()
    local settings = {
        sparse_convert = false, sparse_ratio = 2, sparse_safe = 10, encode_max_depth = 1000, decode_max_depth = 1000,
        number_precision = 14, number_format = '%.14g', encode_invalid_numbers = false, decode_invalid_numbers = true,
        keep_buffer = true,
    }
    local cjson = {null = null, new = new, _NAME = 'cjson', _VERSION = '2.1.0'}

    function cjson.encode(...)
        if select('#', ...) ~= 1 then bad_argument(1, 'expected 1 argument') end
        local pieces = {}
        local count = write((...), pieces, 0, 0, settings)
        return concat(pieces, '', 1, count)
    end

    function cjson.decode(...)
        if select('#', ...) ~= 1 then bad_argument(1, 'expected 1 argument') end
        local text = checks.text(1, (...), 1)
        if #text >= 2 and (byte(text, 1) == 0 or byte(text, 2) == 0) then
            fail('JSON parser does not support UTF-16 or UTF-32')
        end
        local value, at = read(text, 1, 0, settings)
        at = find(text, '[^ \t\n\r]', at)
        if at and byte(text, at) ~= 0 then unexpected('the end', text, at, settings) end
        return value
    end

    -- These helpers check a setting, store it if it is given, and return its current value.
    local function at_most(count, ...)
        if select('#', ...) > count then bad_argument(count + 1, 'found too many arguments') end
    end

    local function integer(name, position, value, low, high)
        if value ~= nil then
            local number = checks.int(position, value, position)
            if number < low or number > high then
                bad_argument(1, format('expected integer between %d and %d', low, high))
            end
            settings[name] = number
        end
        return settings[name]
    end

    local function choice(name, value, options)
        if value ~= nil then
            if type(value) ~= 'boolean' then
                local chosen = options[checks.text(1, value, 1)]
                if chosen == nil then bad_argument(1, format("invalid option '%s'", value)) end
                value = chosen
            end
            settings[name] = value
        end
        return settings[name]
    end

    -- The functions with which a script reads and changes the settings.
    local switch = {off = false, on = true}
    function cjson.encode_sparse_array(...)
        at_most(3, ...)
        local convert, ratio, safe = ...
        return choice('sparse_convert', convert, switch), integer('sparse_ratio', 2, ratio, 0, INT_MAX),
            integer('sparse_safe', 3, safe, 0, INT_MAX)
    end

    function cjson.encode_max_depth(...)
        at_most(1, ...)
        return integer('encode_max_depth', 1, (...), 1, INT_MAX)
    end

    function cjson.decode_max_depth(...)
        at_most(1, ...)
        return integer('decode_max_depth', 1, (...), 1, INT_MAX)
    end

    function cjson.encode_number_precision(...)
        at_most(1, ...)
        local digits = integer('number_precision', 1, (...), 1, 14)
        settings.number_format = '%.' .. digits .. 'g'
        return digits
    end

    function cjson.encode_keep_buffer(...)
        at_most(1, ...)
        return choice('keep_buffer', (...), switch)
    end

    function cjson.encode_invalid_numbers(...)
        at_most(1, ...)
        return choice('encode_invalid_numbers', (...), {off = false, on = true, null = 'null'})
    end

    function cjson.decode_invalid_numbers(...)
        at_most(1, ...)
        return choice('decode_invalid_numbers', (...), switch)
    end

    return cjson
end

return new()
