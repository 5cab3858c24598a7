-- Count a cost that has been spent already, even if it does not fit.  This does what `overdraw` does in algorithms/*.py.
--
--   KEYS  the key of one ask
--   ARGV  now in ms or '', the slack of a TTL, REMEMBERED_MS, and then as in driver.lua: algorithm, cost, R, P, B, options
--
-- Each algorithm's own Lua file says what it stores.

local call, floor, ceil, min, max = redis.call, math.floor, math.ceil, math.min, math.max
local key, now_ms, slack_ms, algorithm, options = KEYS[1], tonumber(ARGV[1]), tonumber(ARGV[2]), ARGV[4], ARGV[9]
local cost, rate, period_ms, capacity = tonumber(ARGV[5]), tonumber(ARGV[6]), tonumber(ARGV[7]), tonumber(ARGV[8])
if not now_ms then
  local time = call('TIME')
  now_ms = time[1] * 1000 + floor(time[2] / 1000)
end

-- The log keeps its newest R entries.
if algorithm == 'sliding_window_log' then
  local moment = max(now_ms, tonumber(call('LINDEX', key, -1) or now_ms))
  if moment - now_ms > period_ms then  -- the clock went far back
    call('DEL', key)
    moment = now_ms
  end
  local entries, count = {}, min(cost, capacity)
  for i = 1, min(count, 1000) do entries[i] = string.format('%d', moment) end
  for i = 1, count, 1000 do call('RPUSH', key, unpack(entries, 1, min(1000, count - i + 1))) end
  call('LTRIM', key, -capacity, -1)
  return call('PEXPIRE', key, moment + period_ms - now_ms + slack_ms)
end

local first, second, third = string.match(call('GET', key) or '', '^(%d+):(%d+):?(%d*)$')
local elapsed_ms = first and now_ms - first

local function store(expires, layout, ...)
  return call('SET', key, string.format(layout, ...), 'PX', expires - now_ms + slack_ms)
end

-- A window counts up to R.
local new_start_ms = string.find(options, 'u') and now_ms or now_ms - now_ms % period_ms
if algorithm == 'fixed_window' then
  local start_ms, count = new_start_ms, 0
  if elapsed_ms and -period_ms <= elapsed_ms and elapsed_ms < period_ms then start_ms, count = first, second end
  return store(start_ms + period_ms, '%d:%d', start_ms, min(count + cost, capacity))
end
if algorithm == 'sliding_window_counter' then
  local start_ms, previous, current = new_start_ms, 0, 0
  if elapsed_ms and -period_ms <= elapsed_ms and elapsed_ms < period_ms then
    start_ms = first
    previous = second
    current = third
  elseif elapsed_ms and period_ms <= elapsed_ms and elapsed_ms < 2 * period_ms then
    start_ms = first + period_ms
    previous = third
  end
  return store(start_ms + 2 * period_ms, '%d:%d:%d', start_ms, previous, min(current + cost, capacity))
end

-- The three buckets differ only in how they store what is spent, which is in units of 1/P of a hit.
local full, starts_empty = capacity * period_ms, string.find(options, 'e')
local spent = starts_empty and full or 0
if elapsed_ms then
  local spent_then = algorithm == 'token_bucket' and full - second or second
  local spent_now = max(0, spent_then - elapsed_ms * rate)
  local is_kept = elapsed_ms >= -period_ms
  if algorithm == 'gcra' then is_kept = spent_now <= full + period_ms * rate end
  if is_kept then spent = spent_now end
end
spent = min(spent + cost * period_ms, full + period_ms * rate)

local remembered_ms = starts_empty and tonumber(ARGV[3]) or 0
if algorithm == 'gcra' then
  local whole = floor(spent / rate)
  return store(now_ms + ceil(spent / rate) + remembered_ms, '%d:%d', now_ms + whole, max(0, spent - whole * rate))
end
local repaid_at = now_ms + max(0, ceil((spent - full) / rate))
local level = min(spent, full)
local stored = algorithm == 'token_bucket' and full - level or level
return store(repaid_at + ceil(level / rate) + remembered_ms, '%d:%d', repaid_at, stored)
