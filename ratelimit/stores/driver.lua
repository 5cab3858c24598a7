-- Shared limits: this script checks and counts hits inside Redis, so that all servers use the same counts.
-- Redis runs a script to its end before it serves another client, so no lock is needed.
--
-- A request may fall under several limits, such as one for its user and one for its address.  Each has its own key.
--
--   KEYS   the keys that hold the counts, all different
--   ARGV   the time in ms, or '' for the clock of Redis; then a limit for each key, or one for all keys
--   reply  a decision of five integers for each key: allowed (1 or 0), remaining, retry_after_ms, reset_ms, delay_ms
--
-- redis_script.py puts these definitions before this file:
--
--   algorithms  a table of functions by name, such as the one in algorithms/fixed_window.lua
--   IS_BATCH    true if the keys belong to unrelated requests, and false if they belong to one request
--   MODE        'hit'   decide, and count the hit
--               'peek'  decide, and write nothing
--               'try'   decide, and count no hit.  A denial is final, so it is stored if the algorithm stores denials,
--                       as a log with `log_denied` does


-- Read the clock.  That of Redis is the default, because the servers' clocks may differ.
local now_ms = tonumber(ARGV[1])
if not now_ms then
  local time = redis.call('TIME')  -- seconds and microseconds
  now_ms = time[1] * 1000 + math.floor(time[2] / 1000)
end

-- Read the limits, which have six words each.  Adding 0 turns a word into a number, and is faster than `tonumber`.
local limits = {}
for first = 2, #ARGV, 6 do
  limits[#limits + 1] = {
    algorithm = algorithms[ARGV[first]],
    cost = ARGV[first + 1] + 0,       -- this request counts as so many hits
    rate = ARGV[first + 2] + 0,       -- so many hits are allowed
    period_ms = ARGV[first + 3] + 0,  -- in so many milliseconds
    capacity = ARGV[first + 4] + 0,   -- the largest burst
    options = ARGV[first + 5],        -- letters that choose a variant of the algorithm
  }
end

-- Return the decision for key number `i`.  The algorithm reads the key, decides, and writes it back if `mode` says so.
local function decide(i, mode)
  local limit = limits[i] or limits[1]  -- if all keys have the same limit, it is sent only once
  return limit.algorithm(KEYS[i], now_ms, mode, limit.cost, limit.rate, limit.period_ms, limit.capacity, limit.options)
end


-- Case 1: a request with one limit.  This is the usual case.
if #KEYS == 1 then return {decide(1, MODE)} end


-- With several keys, the reply is one flat list of all their decisions.
local reply = {}

local function put_in_reply(i, allowed, remaining, retry_after_ms, reset_ms, delay_ms)
  local before = 5 * (i - 1)
  reply[before + 1] = allowed
  reply[before + 2] = remaining
  reply[before + 3] = retry_after_ms
  reply[before + 4] = reset_ms
  reply[before + 5] = delay_ms
end


-- Case 2: a request with several limits.  It counts in all of them or in none, since a request that one limit denies must
-- not use up the others.
if not IS_BATCH then
  -- Put the decisions of all keys in the reply, and return whether all allow the request.
  local function decide_all(mode)
    local all_allow = true
    for i = 1, #KEYS do
      local allowed, remaining, retry_after_ms, reset_ms, delay_ms = decide(i, mode)
      put_in_reply(i, allowed, remaining, retry_after_ms, reset_ms, delay_ms)
      if allowed == 0 then all_allow = false end
    end
    return all_allow
  end

  -- Try all limits first, and count the hit only if all allow it.
  if MODE == 'hit' then
    local all_allow = decide_all('try')
    if all_allow then decide_all('hit') end  -- no other client has run since the try, so all allow it again
  else
    decide_all(MODE)  -- the caller only asks
  end
  return reply
end


-- Case 3: a batch of unrelated requests, which share a call because starting a script is costly.  If one of them fails, as
-- on a key of the wrong type, the others are still decided.
for i = 1, #KEYS do
  -- `pcall` catches errors.  It returns true and the decision, or false and the error.
  local succeeded, allowed_or_error, remaining, retry_after_ms, reset_ms, delay_ms = pcall(decide, i, MODE)
  if succeeded then
    put_in_reply(i, allowed_or_error, remaining, retry_after_ms, reset_ms, delay_ms)
  else
    local failure = allowed_or_error
    if type(failure) ~= 'table' then failure = {err = tostring(failure)} end  -- Redis sends such a table as an error
    put_in_reply(i, failure, 0, 0, 0, 0)
  end
end
return reply
