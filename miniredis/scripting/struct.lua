-- The struct library: numbers and strings as packed bytes.
--
--     > <       big, little endian (little by default)       !n    align to n, a power of two
--     b B h H l L i I in In      signed, unsigned integers of 1, 2, 8, 4, n bytes
--     f d       float, double     T  size_t     x  a zero byte
--     s         a string up to its zero byte    cn   n bytes; c0: the whole string, or as many as the number before says
--
-- Source: Roberto Ierusalimschy, "struct: library for converting data to and from C structs"; error texts from its C code.

local checks, band, float_bytes, float_number = ...

local select, tonumber, unpack = select, tonumber, unpack
local byte, char, find, format, match, rep, reverse, sub = string.byte, string.char, string.find, string.format,
    string.match, string.rep, string.reverse, string.sub
local concat, ceil, floor, min = table.concat, math.ceil, math.floor, math.min
local fail, bad_argument = checks.fail, checks.bad_argument

local SIZES = {b = 1, B = 1, h = 2, H = 2, l = 8, L = 8, T = 8, i = 4, I = 4, f = 4, d = 8, x = 1, c = 1, s = 0}
local INTEGER_SIZE_MAX, ALIGN_MAX = 32, 8

-- Go through a format.  For each letter that means data, `convert(letter, size, position, big)` packs or unpacks one value at
-- that position and returns the number of its bytes; before it, `pad(n)` is called with the number of zero bytes that align it.
-- Returns the position at the end.  `unknown_too`: skip letters without a meaning, as `size` does.
local function walk(layout, position, pad, convert, unknown_too)
    local at, align, big = 1, 1, false
    layout = match(layout, '^%Z*')
    while at <= #layout do
        local letter, digits = match(layout, '^([iIc!])(%d*)', at)
        letter, digits = letter or sub(layout, at, at), digits or ''
        at = at + 1 + #digits
        local size = tonumber(digits) or SIZES[letter]
        if letter == '>' or letter == '<' then
            big = letter == '>'
        elseif letter == '!' then
            align = size or ALIGN_MAX
            if align < 1 or band(align, align - 1) ~= 0 then fail('alignment %d is not a power of 2', align) end
        elseif size then
            if size > INTEGER_SIZE_MAX and (letter == 'i' or letter == 'I') then
                fail('integral size %d is larger than limit of %d', size, INTEGER_SIZE_MAX)
            end
            local unit = min(size, align)
            if letter ~= 'c' and unit > 1 then
                local zeros = band(unit - band(position, unit - 1), unit - 1)
                pad(zeros)
                position = position + zeros
            end
            position = position + convert(letter, size, position, big)
        elseif letter ~= ' ' and not (unknown_too and find(letter, '%w')) then
            bad_argument(1, format("invalid format option '%s'", letter))
        end
    end
    return position
end

-- Convert a number to an unsigned 64-bit integer, as a cast in C does on the processors that Redis runs on.
local function cast(number)
    if number ~= number or number < -2 ^ 63 then return 2 ^ 63 end
    if number >= 2 ^ 64 then return 0 end
    return number < 0 and ceil(number) or floor(number)
end

-- Return the bytes of a number, the lowest first.  Bytes beyond the eighth are zero.
local function integer_bytes(number, size)
    number = cast(number)
    local low, high = number % 2 ^ 32, floor(number / 2 ^ 32) % 2 ^ 32
    local bytes = {}
    for index = 1, min(size, 8) do
        local half = index <= 4 and low or high
        bytes[index] = char(floor(half / 2 ^ (8 * ((index - 1) % 4))) % 0x100)
    end
    return concat(bytes) .. rep('\0', size - 8)
end

-- Return the number in `bytes`, which begin with the lowest.  If `signed`, the highest bit is the sign.
local function integer_of(bytes, signed)
    local low, high = 0, 0
    for index = min(#bytes, 8), 1, -1 do
        if index > 4 then high = high * 0x100 + byte(bytes, index) else low = low * 0x100 + byte(bytes, index) end
    end
    if signed and #bytes > 0 and byte(bytes, min(#bytes, 8)) >= 0x80 then
        if #bytes <= 4 then return low - 2 ^ (8 * #bytes) end
        high = high - 2 ^ (8 * (min(#bytes, 8) - 4))
    end
    return high * 2 ^ 32 + low
end

local struct = {}

function struct.pack(...)
    local values, next_value, pieces = {...}, 2, {}
    local function pad(zeros) pieces[#pieces + 1] = rep('\0', zeros) end
    local function convert(letter, size, _, big)
        if letter == 'x' then
            pad(1)
            return 1
        end
        local position, value = next_value, values[next_value]
        next_value = next_value + 1
        local bytes
        if letter == 's' or letter == 'c' then
            bytes = checks.text(position, value, position)
            if size == 0 then size = #bytes end
            if #bytes < size then bad_argument(position + 1, 'string too short') end
            bytes = sub(bytes, 1, size) .. (letter == 's' and '\0' or '')
        elseif letter == 'f' or letter == 'd' then
            bytes = float_bytes(letter, format('%.17g', checks.number(position, value, position)))
            if not big then bytes = reverse(bytes) end
        else
            bytes = integer_bytes(checks.number(position, value, position), size)
            if big then bytes = reverse(bytes) end
        end
        pieces[#pieces + 1] = bytes
        return #bytes
    end
    walk(checks.text(1, (...), select('#', ...)), 0, pad, convert)
    return concat(pieces)
end

function struct.unpack(...)
    local layout, data, start = ...
    layout = checks.text(1, layout, select('#', ...))
    data = checks.text(2, data, select('#', ...))
    start = start ~= nil and checks.int(3, start, 3) or 1
    if start == 0 then bad_argument(3, 'offset must be 1 or greater') end
    if start < 0 then bad_argument(2, 'data string too short') end

    local values, count = {}, 0
    local function convert(letter, size, at, big)
        if at + size > #data then bad_argument(2, 'data string too short') end
        if letter == 'x' then return 1 end
        if letter == 'c' and size == 0 then
            size = tonumber(values[count])
            if count == 0 or not size then fail("format 'c0' needs a previous size") end
            size, count = cast(size), count - 1
            if size < 0 or at + size > #data then bad_argument(2, 'data string too short') end
        end
        count = count + 1
        if letter == 's' then
            local stop = find(data, '%z', at + 1)
            if not stop then fail('unfinished string in data') end
            values[count] = sub(data, at + 1, stop - 1)
            return stop - at
        end
        local bytes = sub(data, at + 1, at + size)
        if letter == 'f' or letter == 'd' then
            values[count] = float_number(letter, big and bytes or reverse(bytes))
        elseif letter == 'c' then
            values[count] = bytes
        else
            values[count] = integer_of(big and reverse(bytes) or bytes, find(letter, '%l'))
        end
        return size
    end
    local stop = walk(layout, start - 1, function() end, convert)
    values[count + 1] = stop + 1
    return unpack(values, 1, count + 1)
end

function struct.size(...)
    return walk(checks.text(1, (...), select('#', ...)), 0, function() end, function(letter, size)
        if letter == 's' or letter == 'c' and size == 0 then
            bad_argument(1, format("option '%s' has no fixed size", letter == 's' and 's' or 'c0'))
        end
        return size
    end, true)
end

return struct
