-- Shared limits: this script checks and counts hits inside Redis, so that all servers use the same counts.
-- Redis runs a script to its end before it serves another client, so no lock is needed.
--
-- A limit is `rate` hits in `per` milliseconds, with bursts of up to `capacity`.  An *ask* is one question: may this key
-- spend `cost` hits of this limit?  A request that falls under several limits has an ask for each.
--
--   KEYS   one for each ask, all different
--   ARGV   now in ms, or '' for the clock of Redis; then a group for each ask: algorithm, cost, rate, per, capacity,
--          options; or a single group, if it is the same for all
--   reply  five integers for each ask: allowed (1 or 0), remaining, retry_after_ms, reset_ms, delay_ms
--
-- This file is a template.  A gap looks like a block comment with one word, and `script` in redis_script.py replaces it:
-- the three below by two numbers and a string, and the one in part 2 by an algorithm, such as algorithms/fixed_window.lua.

-- Lua finds a local name faster than a global one.  The algorithms use these names too.
local floor, ceil, min, max = math.floor, math.ceil, math.min, math.max
local match, format, find, call, tonumber = string.match, string.format, string.find, redis.call, tonumber

local TTL_SLACK_MS = --[[slack]]        -- is added to each TTL, so that no key expires too early
local REMEMBERED_MS = --[[remembered]]  -- how long a bucket that started empty is kept after it is full
local MODE = --[[mode]]                 -- 'hit' counts a request; 'peek' and 'try' only report what a hit would get

-- In a *dry run*, the algorithms decide but consume nothing.
local dry = MODE == 'peek' or MODE == 'try'

-- The moment of all decisions, in ms.  The clock of Redis is the default, because the callers' clocks may differ.
local asked_at = tonumber(ARGV[1])
if not asked_at then
  local time = call('TIME')  -- seconds and microseconds
  asked_at = time[1] * 1000 + floor(time[2] / 1000)
end


-- Part 1: the functions that the algorithms call.
--
-- Except for the sliding log, which has a list, a key's state is two or three integers, stored as "first:second" or
-- "first:second:third".  A token bucket, for example, stores the time of its last hit and its tokens.
-- `expires` is the moment from which the state may be forgotten.

-- Every key gets a TTL, so that Redis forgets idle keys.
local function time_to_live(expires)
  return expires - asked_at + TTL_SLACK_MS
end

-- Store a state, unless the mode is 'peek'.  An algorithm calls this directly only for the first hit on a bucket
-- that starts empty.  That hit is denied, but the bucket must begin to fill.
local function store_even_if_dry(key, expires, first, second, third)
  if MODE == 'peek' then return end
  -- Lua's numbers are doubles.  %d writes all their digits, which `..` would not.
  local layout = third and '%d:%d:%d' or '%d:%d'
  call('SET', key, format(layout, first, second, third), 'PX', time_to_live(expires))
end

-- Store the state after an admitted hit, unless this is a dry run.
local function store(key, expires, first, second, third)
  if not dry then store_even_if_dry(key, expires, first, second, third) end
end

-- Return the five integers for an admitted hit.  `old_expires` belongs to the state before it, and is nil for a new key.
local function admitted(cost, old_expires, remaining, reset_ms, delay_ms)
  if dry then  -- nothing was consumed, so report the numbers from before the hit
    remaining = remaining + cost
    reset_ms = old_expires and max(0, old_expires - asked_at) or 0
  end
  return 1, remaining, 0, reset_ms, delay_ms
end


-- Part 2: the algorithms.  The gap becomes the text of those that the call needs, such as algorithms/token_bucket.lua.
-- Each adds a function to this table, which decides one ask and returns its five integers.  The fixed window, in short:
--
--   read `began` and `count` from the key, or begin a new window
--   if count + cost > capacity then return 0, capacity - count, rest_ms, rest_ms, 0 end
--   store(key, began + per, began, count + cost)
--   return admitted(cost, old_expires, capacity - count - cost, rest_ms, 0)
local algorithms = {}

--[[algorithms]]


-- Part 3: deciding the asks.

local GROUP_SIZE = 6
local has_single_group = #ARGV == 1 + GROUP_SIZE

-- The group that was read last.  It is kept between the calls of `decide`, so that a single group is parsed only at ask 1.
local algorithm, cost, rate, per, capacity, options

-- Decide ask number `ask`, counted from 1, and return its five integers.
local function decide(ask)
  if ask == 1 or not has_single_group then
    local group = 2 + GROUP_SIZE * (ask - 1)  -- where it begins; ARGV[1] is the time
    algorithm = algorithms[ARGV[group]]
    cost = tonumber(ARGV[group + 1])
    rate = tonumber(ARGV[group + 2])
    per = tonumber(ARGV[group + 3])
    capacity = tonumber(ARGV[group + 4])
    options = ARGV[group + 5]
  end
  return algorithm(KEYS[ask], asked_at, cost, rate, per, capacity, options)
end

-- The usual case: a single ask is decided and stored at once.
if #KEYS == 1 then return {decide(1)} end

-- For more asks, the script goes on with several_asks.lua.
