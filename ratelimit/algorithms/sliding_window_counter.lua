-- The sliding window counter in Redis: two fixed windows, the older one fading away.  See sliding_window_counter.py.
--
-- The key holds the current window's start, the previous window's count and the current one's, as in "60000:5:3".
-- Read fixed_window.lua first.

algorithms.sliding_window_counter = function(key, now_ms, mode, cost, _rate, period_ms, capacity, options)
  -- Rounding the estimate down is the same as tolerating an excess of just under one hit.
  local tolerance = find(options, 'f') and period_ms - 1 or 0

  -- Read the stored counts.  They matter for two periods, unless the clock went far back.
  local start_ms = nil
  local previous = 0
  local current = 0
  local stored_reset_ms = 0  -- until the stored counts have faded
  local stored = call('GET', key)
  if stored then
    local start_text, previous_text, current_text = match(stored, '^(%d+):(%d+):(%d+)$')
    local stored_start_ms = tonumber(start_text)
    local age_ms = now_ms - stored_start_ms
    stored_reset_ms = 2 * period_ms - age_ms
    if -period_ms <= age_ms and age_ms < period_ms then
      start_ms = stored_start_ms
      previous = tonumber(previous_text)
      current = tonumber(current_text)
    elseif period_ms <= age_ms and age_ms < 2 * period_ms then  -- the next window has begun
      start_ms = stored_start_ms + period_ms
      previous = tonumber(current_text)
    end
  end
  if not start_ms then  -- open a window, either unaligned or on the clock
    start_ms = find(options, 'u') and now_ms or now_ms - now_ms % period_ms
  end
  local elapsed_ms = now_ms - start_ms
  if elapsed_ms < 0 then elapsed_ms = 0 end  -- a clock that went back a little is held at the window's start

  -- `room` is what this window may still take.  One hit needs `period_ms` of it.
  local weighted_previous = previous * (period_ms - elapsed_ms)
  local room = (capacity - current) * period_ms + tolerance - weighted_previous
  local remaining = floor(room / period_ms)
  local until_this_ends_ms = period_ms - elapsed_ms
  local until_next_ends_ms = 2 * period_ms - elapsed_ms

  if cost <= remaining then
    if mode ~= 'hit' then  -- the other modes only ask, and get the numbers from before the hit
      return 1, remaining, 0, max(0, stored_reset_ms), 0
    end
    -- Count the hit.  It matters until the end of the next window.
    local ttl_ms = start_ms + 2 * period_ms - now_ms + TTL_SLACK_MS
    call('SET', key, format('%d:%d:%d', start_ms, previous, current + cost), 'PX', ttl_ms)
    return 1, remaining - cost, 0, until_next_ends_ms, 0
  end

  -- Deny the hit, and work out when it will fit.
  local retry_after_ms
  local free = capacity - cost - current
  if free >= 0 then  -- in this window, once `previous` has faded enough
    retry_after_ms = until_this_ends_ms - floor((free * period_ms + tolerance) / previous)
  else               -- only in the next window, where `current` is the count that fades
    retry_after_ms = until_next_ends_ms - floor(((capacity - cost) * period_ms + tolerance) / current)
  end
  local reset_ms = current > 0 and until_next_ends_ms or until_this_ends_ms
  return 0, max(0, remaining), retry_after_ms, reset_ms, 0
end
