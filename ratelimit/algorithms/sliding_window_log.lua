-- The sliding window log in Redis: at most `capacity` hits in any `period_ms`.  See sliding_window_log.py.
--
-- The key holds a list with the time of each hit in ms, the oldest first.  Redis packs it at 9 bytes an entry.
-- Only a few entries are read: the newest, the oldest few, and the one that must expire before the next hit passes.
-- Read fixed_window.lua first.

local EXPIRED_KEPT_MAX = 16  -- so few expired entries are not worth cutting off

-- Return how many entries are at or before `window_start_ms`.  The search starts at the head and doubles its steps, since
-- usually few entries have expired, and Redis finds those near the head quickly.
local function count_expired(key, length, window_start_ms)
  local expired = 0
  local step = 1
  while expired < length do
    local probe = min(expired + step, length)
    if tonumber(call('LINDEX', key, probe - 1)) > window_start_ms then
      if step == 1 then break end
      step = 1
    else
      expired = probe
      step = step * 2
    end
  end
  return expired
end

-- Append `count` entries, at most 1,000 in a call, because `unpack` has a limit.
local function append(key, time_ms, count)
  local entry = format('%d', time_ms)
  local entries = {}
  for i = 1, min(count, 1000) do entries[i] = entry end
  for i = 1, count, 1000 do
    call('RPUSH', key, unpack(entries, 1, min(1000, count - i + 1)))
  end
end

algorithms.sliding_window_log = function(key, now_ms, mode, cost, _rate, period_ms, capacity, options)
  local logs_denied = find(options, 'd')

  -- Count the entries in the window.  If the clock went back a little, the hit gets the time of the newest entry.
  local hit_ms = now_ms
  local length = 0
  local newest_ms = tonumber(call('LINDEX', key, -1) or nil)
  local clock_went_far_back = newest_ms and newest_ms - now_ms > period_ms
  if newest_ms and not clock_went_far_back then
    hit_ms = max(now_ms, newest_ms)
    length = call('LLEN', key)
  end
  local window_start_ms = hit_ms - period_ms
  local expired = count_expired(key, length, window_start_ms)
  local remaining = capacity - (length - expired)

  local is_allowed = cost <= remaining
  if is_allowed and mode ~= 'hit' then  -- the other modes only ask, and get the numbers from before the hit
    local stored_reset_ms = newest_ms and newest_ms + period_ms - now_ms or 0
    return 1, remaining, 0, max(0, stored_reset_ms), 0
  end

  -- A denied hit can pass when only `may_stay` entries are left in the window.  Its own entries may be among them.
  local retry_after_ms = 0
  if not is_allowed then
    local may_stay = capacity - cost
    local new_length = logs_denied and length + cost or length
    local last_to_leave = new_length - 1 - may_stay
    local last_to_leave_ms = last_to_leave < length and tonumber(call('LINDEX', key, last_to_leave)) or hit_ms
    retry_after_ms = last_to_leave_ms - window_start_ms
  end

  -- Cut off what no longer counts, and log the hit.
  if mode == 'hit' or (mode == 'try' and logs_denied) then  -- no hit follows a try that is denied
    if clock_went_far_back then
      call('DEL', key)
    elseif expired > EXPIRED_KEPT_MAX then
      call('LTRIM', key, expired, -1)
    end
    if is_allowed or logs_denied then
      append(key, hit_ms, cost)
      if not is_allowed then call('LTRIM', key, -capacity, -1) end
      local ttl_ms = hit_ms + period_ms - now_ms + TTL_SLACK_MS
      call('PEXPIRE', key, ttl_ms)
    end
  end

  if is_allowed then return 1, remaining - cost, 0, period_ms, 0 end
  if logs_denied then return 0, 0, retry_after_ms, period_ms, 0 end
  local reset_ms = newest_ms - window_start_ms
  return 0, remaining, retry_after_ms, reset_ms, 0
end
