-- The names that the algorithms and driver.lua share.  `script` in redis_script.py joins a script from these parts:
--
--   the constants MODE, IS_BATCH, TTL_SLACK_MS and REMEMBERED_MS
--   this file
--   the algorithms that the call needs, from algorithms/*.lua
--   driver.lua

-- Lua finds a local name faster than a global one.
local floor, ceil, min, max = math.floor, math.ceil, math.min, math.max
local match, format, find, call, tonumber = string.match, string.format, string.find, redis.call, tonumber

-- Each algorithm adds its function under its name.  driver.lua says what the function gets and returns.
--
-- An algorithm gives each key that it writes a TTL, plus TTL_SLACK_MS so that no key expires too early.  It writes numbers
-- with %d, because they are doubles, and `..` would drop some of their digits.
local algorithms = {}
