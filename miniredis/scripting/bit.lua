-- The bit library: operations on 32 bits, for a Lua that has none.  Results are signed.
--
-- Lua 5.1 knows only doubles, in which 32 bits fit with room to spare.  A shift is a multiplication, `and` goes four bits at
-- a time through a table of all their pairs, and `or` and `xor` follow from `and` by counting: a + b counts common bits twice.
--
-- Source: Lua BitOp documentation (Mike Pall).

local checks = ...

local select, floor, frexp, format, sub = select, math.floor, math.frexp, string.format, string.sub
local WORD, SIGN = 2 ^ 32, 2 ^ 31
local ROUNDING = 2 ^ 52 + 2 ^ 51        -- added to a double, leaves its nearest integer in the lowest bits

local COMMON = {}                       -- COMMON[16 * a + b] is a and b, for a and b below 16
for a = 0, 15 do
    for b = 0, 15 do
        local common, left, right = 0, a, b
        for index = 0, 3 do
            if left % 2 == 1 and right % 2 == 1 then common = common + 2 ^ index end
            left, right = floor(left / 2), floor(right / 2)
        end
        COMMON[16 * a + b] = common
    end
end

-- Convert any number to 32 bits, 0 .. 2^32 - 1.
local function bits(position, value, count)
    local number = (type(value) == 'number' and value or checks.number(position, value, count)) + ROUNDING
    if number >= 2 ^ 52 and number < 2 ^ 53 then return number % WORD end
    if number ~= number or number - number ~= 0 then return 0 end        -- not a number, infinity
    return floor(math.abs((frexp(number))) * 2 ^ 53) % WORD
end

local function signed(word)
    return word < SIGN and word or word - WORD
end

local function common_bits(a, b)
    local result, factor = 0, 1
    while a > 0 and b > 0 do
        local low_a, low_b = a % 16, b % 16
        result = result + COMMON[16 * low_a + low_b] * factor
        a, b, factor = (a - low_a) / 16, (b - low_b) / 16, factor * 16
    end
    return result
end

local bit = {}

function bit.tobit(...) return signed(bits(1, (...), select('#', ...))) end

function bit.bnot(...) return signed(WORD - 1 - bits(1, (...), select('#', ...))) end

local function folded(operation)
    return function(...)
        local count = select('#', ...)
        local result = bits(1, (...), count)
        for position = count, 2, -1 do result = operation(result, bits(position, (select(position, ...)), count)) end
        return signed(result)
    end
end
bit.band = folded(common_bits)
bit.bor = folded(function(a, b) return a + b - common_bits(a, b) end)
bit.bxor = folded(function(a, b) return a + b - 2 * common_bits(a, b) end)

local function shifted(operation)
    return function(...)
        local word, distance = ...
        local count = select('#', ...)
        word = bits(1, word, count)
        return signed(operation(word, 2 ^ (bits(2, distance, count) % 32)))
    end
end
bit.lshift = shifted(function(word, factor) return word * factor % WORD end)
bit.rshift = shifted(function(word, factor) return floor(word / factor) end)
bit.arshift = shifted(function(word, factor) return floor(signed(word) / factor) % WORD end)
bit.rol = shifted(function(word, factor) return word * factor % WORD + floor(word * factor / WORD) end)
bit.ror = shifted(function(word, factor) return floor(word / factor) + word % factor * (WORD / factor) end)

function bit.bswap(...)
    local word = bits(1, (...), select('#', ...))
    local swapped = 0
    for _ = 1, 4 do swapped, word = swapped * 0x100 + word % 0x100, floor(word / 0x100) end
    return signed(swapped)
end

function bit.tohex(...)
    local count = select('#', ...)
    local word, digits = bits(1, (...), count), 8
    if count > 1 then digits = signed(bits(2, (select(2, ...)), count)) end
    local text = format(digits < 0 and '%08X' or '%08x', word)
    digits = digits < 0 and -digits or digits
    return digits >= 8 and text or sub(text, 9 - digits)
end

return bit
