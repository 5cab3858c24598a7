-- The cmsgpack library: MessagePack and Lua tables.
--
-- Lua has one kind of number.  It is packed as an integer if it is whole, as a 32-bit float if that loses nothing, and
-- otherwise as a 64-bit float.  A table that is empty or has the keys 1..n is an array.  Tables deeper than 16 become nil.
--
-- Source: MessagePack specification; antirez/lua-cmsgpack 0.4 for the texts and the limits.

local checks, behind, float_bytes, float_number = ...

local type, next, select, unpack, rawget = type, next, select, unpack, rawget
local byte, char, format, sub, concat, floor = string.byte, string.char, string.format, string.sub, table.concat, math.floor
local fail = checks.fail
local WRITTEN_DEPTH_MAX, READ_DEPTH_MAX, RESULTS_MAX = 16, 3999, 7900
local TOO_MANY = 'stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)'

-- Values to bytes ------------------------------------------------------------------------------------------------------

-- Encode a non-negative integer as `size` bytes, the highest first.
local function big_endian(number, size)
    if size == 1 then return char(number) end
    if size == 2 then return char(floor(number / 0x100), number % 0x100) end
    local low = number % 0x10000
    return big_endian(floor(number / 0x10000), size - 2) .. char(floor(low / 0x100), low % 0x100)
end

local function number_bytes(number)
    if number ~= floor(number) or number >= 2 ^ 63 or number < -2 ^ 63 then
        local text = format('%.17g', number)
        local short = float_bytes('f', text)
        if float_number('f', short) == number then return '\202' .. short end
        return '\203' .. float_bytes('d', text)
    elseif number >= 0 then
        if number < 0x80 then return char(number) end
        if number < 0x100 then return char(0xCC, number) end
        if number < 0x10000 then return '\205' .. big_endian(number, 2) end
        if number < 2 ^ 32 then return '\206' .. big_endian(number, 4) end
        return '\207' .. big_endian(floor(number / 2 ^ 32), 4) .. big_endian(number % 2 ^ 32, 4)
    end
    if number >= -32 then return char(0x100 + number) end
    if number >= -0x80 then return char(0xD0, 0x100 + number) end
    if number >= -0x8000 then return '\209' .. big_endian(0x10000 + number, 2) end
    if number >= -2 ^ 31 then return '\210' .. big_endian(2 ^ 32 + number, 4) end
    return '\211' .. big_endian(2 ^ 32 + floor(number / 2 ^ 32), 4) .. big_endian(number % 2 ^ 32, 4)
end

-- Encode the header of a string, array or map.  A small `count` fits into the type byte, and a larger one follows it.
local function head(count, few, fixed, kind16)
    if count <= few then return char(fixed + count) end
    if count < 0x10000 then return char(kind16) .. big_endian(count, 2) end
    return char(kind16 + 1) .. big_endian(count, 4)
end

-- Return how many elements a table has, and whether they are an array.
local function measure(values)
    local count, highest, whole = 0, 0, true
    for key in next, values do
        count = count + 1
        if type(key) ~= 'number' or key < 1 or key ~= floor(key) then
            whole = false
        elseif key > highest then
            highest = key
        end
    end
    return count, whole and highest == count
end

-- Write `value` after the first `count` pieces, and return the new count.
local function write(value, pieces, count, level)
    local kind = type(value)
    count = count + 1
    if kind == 'string' then
        local size = #value
        pieces[count] = size >= 32 and size < 0x100 and char(0xD9, size) or head(size, 31, 0xA0, 0xDA)
        count = count + 1
        pieces[count] = value
    elseif kind == 'number' then
        pieces[count] = number_bytes(value)
    elseif kind == 'boolean' then
        pieces[count] = value and '\195' or '\194'
    elseif kind == 'table' and level < WRITTEN_DEPTH_MAX then
        value = behind[value] or value
        local size, is_array = measure(value)
        if is_array then
            pieces[count] = head(size, 15, 0x90, 0xDC)
            for index = 1, size do count = write(rawget(value, index), pieces, count, level + 1) end
        else
            pieces[count] = head(size, 15, 0x80, 0xDE)
            for key, item in next, value do
                count = write(key, pieces, count, level + 1)
                count = write(item, pieces, count, level + 1)
            end
        end
    else
        pieces[count] = '\192'
    end
    return count
end

-- Bytes to values ------------------------------------------------------------------------------------------------------

local function missing() fail('Missing bytes in input.') end

-- Read an integer of `size` bytes, the highest first.
local function read_integer(data, at, size)
    local a, b, c, d = byte(data, at, at + size - 1)
    if size == 1 then return a or missing() end
    if size == 2 then return b and a * 0x100 + b or missing() end
    if not d then missing() end
    local number = ((a * 0x100 + b) * 0x100 + c) * 0x100 + d
    if size == 4 then return number end
    return number * 2 ^ 32 + read_integer(data, at + 4, 4)
end

local function read_signed(data, at, size)
    local first = byte(data, at) or missing()
    if first < 0x80 then return read_integer(data, at, size) end
    if size == 8 then return (read_integer(data, at, 4) - 2 ^ 32) * 2 ^ 32 + read_integer(data, at + 4, 4) end
    return read_integer(data, at, size) - 2 ^ (8 * size)
end

local function read_float(data, at, size)
    if at + size - 1 > #data then missing() end
    return float_number(size == 4 and 'f' or 'd', sub(data, at, at + size - 1))
end

local NUMBERS = {
    [0xCA] = {read_float, 4}, [0xCB] = {read_float, 8},
    [0xCC] = {read_integer, 1}, [0xCD] = {read_integer, 2}, [0xCE] = {read_integer, 4}, [0xCF] = {read_signed, 8},
    [0xD0] = {read_signed, 1}, [0xD1] = {read_signed, 2}, [0xD2] = {read_signed, 4}, [0xD3] = {read_signed, 8},
}
local STRINGS, ARRAYS, MAPS = {[0xD9] = 1, [0xDA] = 2, [0xDB] = 4}, {[0xDC] = 2, [0xDD] = 4}, {[0xDE] = 2, [0xDF] = 4}

-- Return the value that begins at `at`, and the position after it.  `depth` arrays and maps are around it.
local function read(data, at, depth)
    local first = byte(data, at)
    if not first then missing() end
    -- A short string is the most frequent value.  Its size is in its first byte.
    if first >= 0xA0 and first < 0xC0 then
        local last = at + first - 0xA0
        if last > #data then missing() end
        return sub(data, at + 1, last), last + 1
    end

    -- A number, nil or a boolean.
    if first < 0x80 then return first, at + 1 end
    if first >= 0xE0 then return first - 0x100, at + 1 end
    if first == 0xC0 then return nil, at + 1 end
    if first == 0xC2 or first == 0xC3 then return first == 0xC3, at + 1 end
    local number = NUMBERS[first]
    if number then return number[1](data, at + 1, number[2]), at + 1 + number[2] end

    -- A longer string.
    local width = STRINGS[first]
    if width then
        local size = read_integer(data, at + 1, width)
        at = at + 1 + width
        if at + size - 1 > #data then missing() end
        return sub(data, at, at + size - 1), at + size
    end

    -- An array or a map.
    local values = {}
    width, depth = ARRAYS[first], depth + 1
    if width or first >= 0x90 and first < 0xA0 then
        if depth > READ_DEPTH_MAX then fail('stack overflow (in function mp_decode_to_lua_array)') end
        local size = width and read_integer(data, at + 1, width) or first - 0x90
        at = at + 1 + (width or 0)
        for index = 1, size do values[index], at = read(data, at, depth) end
        return values, at
    end
    width = MAPS[first]
    if width or first < 0x90 then
        if depth > READ_DEPTH_MAX then fail(TOO_MANY) end
        local size = width and read_integer(data, at + 1, width) or first - 0x80
        at = at + 1 + (width or 0)
        for _ = 1, size do
            local key, value
            key, at = read(data, at, depth)
            value, at = read(data, at, depth)
            if key == nil then error('table index is nil', 0) end
            if key ~= key then error('table index is NaN', 0) end
            values[key] = value
        end
        return values, at
    end
    fail('Bad data format in input.')
end

-- Return the next offset (-1 at the end) and up to `limit` values from `offset` on.  If both are 0, return just all values.
local function read_several(data, limit, offset)
    if offset < 0 or limit < 0 then
        fail('Invalid request to unpack with offset of %d and limit of %d.', offset, #data)
    elseif offset > #data then
        fail('Start offset %d greater than input length %d.', offset, #data)
    end
    local all = limit == 0 and offset == 0
    local values, count, at = {}, 0, offset + 1
    while at <= #data and (all or count < limit) do
        if count == RESULTS_MAX then fail(TOO_MANY) end
        count = count + 1
        values[count], at = read(data, at, 0)
    end
    if all then return unpack(values, 1, count) end
    return at > #data and -1 or at - 1, unpack(values, 1, count)
end

-- The library ----------------------------------------------------------------------------------------------------------

local cmsgpack = {
    _NAME = 'cmsgpack', _VERSION = 'lua-cmsgpack 0.4.0', _COPYRIGHT = 'Copyright (C) 2012, Salvatore Sanfilippo',
    _DESCRIPTION = 'MessagePack C implementation for Lua',
}

function cmsgpack.pack(...)
    local pieces, count = {}, 0
    if select('#', ...) == 0 then checks.bad_argument(0, 'MessagePack pack needs input.') end
    for position = 1, select('#', ...) do count = write((select(position, ...)), pieces, count, 0) end
    return concat(pieces, '', 1, count)
end

function cmsgpack.unpack(...)
    return read_several(checks.text(1, (...), select('#', ...)), 0, 0)
end

function cmsgpack.unpack_one(...)
    local data, offset = ...
    offset = offset ~= nil and checks.int(2, offset, 2) or 0
    return read_several(checks.text(1, data, select('#', ...)), 1, offset)
end

function cmsgpack.unpack_limit(...)
    local data, limit, offset = ...
    limit = checks.int(2, limit, select('#', ...))
    offset = offset ~= nil and checks.int(3, offset, 3) or 0
    return read_several(checks.text(1, data, select('#', ...)), limit, offset)
end

return cmsgpack
