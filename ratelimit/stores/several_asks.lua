-- The end of driver.lua, for a call with several asks.  It uses that file's `decide`, `dry` and MODE:
--
--   'hit'   one request that falls under several limits: consume from all asks, or from none
--   'each'  a batch of unrelated requests: decide and consume each ask by itself
--   'try'   consume nothing.  In a Redis Cluster, a request's keys need several calls, and all are tried before any hit
--   'peek'  consume nothing

local reply = {}

-- Put the five integers of an ask into the reply, which is one flat list.  Return whether the ask is allowed.
local function answer(ask, allowed, remaining, retry_after_ms, reset_ms, delay_ms)
  local before = 5 * (ask - 1)
  reply[before + 1] = allowed
  reply[before + 2] = remaining
  reply[before + 3] = retry_after_ms
  reply[before + 4] = reset_ms
  reply[before + 5] = delay_ms
  return allowed == 1
end

-- Independent asks: if one fails, as on a key of the wrong type, the others are still decided.
if MODE == 'each' then
  for ask = 1, #KEYS do
    -- `pcall` returns true and the five integers, or false and the error in the place of `allowed`.
    local succeeded, allowed, remaining, retry_after_ms, reset_ms, delay_ms = pcall(decide, ask)
    if succeeded then
      answer(ask, allowed, remaining, retry_after_ms, reset_ms, delay_ms)
    else
      -- Redis sends a table with the field `err` as an error reply.
      local failure = type(allowed) == 'table' and allowed or {err = tostring(allowed)}
      answer(ask, failure, 0, 0, 0, 0)
    end
  end
  return reply
end

-- All or none: a dry run shows whether every limit allows the hit.  Only then does a second run consume from them.
dry = true
local all_allow = true
for ask = 1, #KEYS do
  if not answer(ask, decide(ask)) then all_allow = false end
end
if all_allow and MODE == 'hit' then
  dry = false
  for ask = 1, #KEYS do answer(ask, decide(ask)) end
end
return reply
