-- Undo a hit.  This does what `give_back` does in algorithms/*.py.
--
--   KEYS  the key of one ask
--   ARGV  algorithm, cost, R, P, capacity
--   reply 1, or 0 if the key has no state
--
-- The key keeps its TTL, since the new state never expires later than the old one.

local call, floor, min, max = redis.call, math.floor, math.min, math.max
local key, algorithm = KEYS[1], ARGV[1]
local cost, rate, per, capacity = tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4]), tonumber(ARGV[5])

local lives = call('PTTL', key)
if lives <= 0 then return 0 end
if algorithm == 'sliding_window_log' then
  call('LTRIM', key, 0, -cost - 1)
  return 1
end

local first, second, third = string.match(call('GET', key), '^(%d+):(%d+):?(%d*)$')
if algorithm == 'gcra' then
  local ms = floor(cost * per / rate)
  local rest = second - (cost * per - ms * rate)
  if rest < 0 then ms, rest = ms + 1, rest + rate end
  first, second = max(0, first - ms), rest
elseif algorithm == 'token_bucket' then
  second = min(capacity * per, second + cost * per)
elseif algorithm == 'leaking_bucket' then
  second = max(0, second - cost * per)
elseif algorithm == 'fixed_window' then
  second = max(0, second - cost)
else
  third = max(0, third - cost)
end
call('SET', key, string.format(third ~= '' and '%d:%d:%d' or '%d:%d', first, second, third), 'PX', lives)
return 1
