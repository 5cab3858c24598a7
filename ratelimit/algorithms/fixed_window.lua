-- The fixed window in Redis: at most `capacity` hits in each window of `period_ms`.  See fixed_window.py.
--
-- The key holds the window's start and its count, as in "60000:3".  The textbook's INCR with an EXPIRE would do for hits of
-- cost 1, but it also counts the hits that it denies.
--
-- This file is a part of a larger script.  That defines `algorithms` and TTL_SLACK_MS, and calls the function for each key
-- (stores/driver.lua).  All algorithms get the same arguments, and this one has no use for the rate.

algorithms.fixed_window = function(key, now_ms, mode, cost, _rate, period_ms, capacity, options)
  -- Read the stored window.  An unknown key is like one whose window started infinitely long ago.
  local stored_start_ms = -math.huge
  local count = 0
  local stored = redis.call('GET', key)
  if stored then
    local start_text, count_text = string.match(stored, '^(%d+):(%d+)$')
    stored_start_ms = tonumber(start_text)
    count = tonumber(count_text)
  end

  -- Go on with that window, or open a new one.
  local start_ms = stored_start_ms
  local is_over = now_ms >= start_ms + period_ms
  local clock_went_far_back = now_ms < start_ms - period_ms
  if is_over or clock_went_far_back then
    count = 0
    if string.find(options, 'u') then  -- unaligned: the first hit opens the window
      start_ms = now_ms
    else                               -- aligned: it opens on the clock, such as at the full minute
      start_ms = now_ms - now_ms % period_ms
    end
  end
  local end_ms = start_ms + period_ms

  -- These five numbers are the reply.
  local allowed = 1
  local remaining = capacity - count
  local retry_after_ms = 0
  local reset_ms = math.min(end_ms - now_ms, period_ms)  -- the cap matters only if the clock has gone back
  local delay_ms = 0                                     -- an admitted hit need not wait

  if cost > remaining then
    -- Deny the hit.  It is not counted, and must wait for the next window.
    allowed = 0
    retry_after_ms = reset_ms
  elseif mode == 'hit' then
    -- Count the hit.  The key expires just after the window's end, so Redis forgets idle callers.
    remaining = remaining - cost
    local ttl_ms = end_ms - now_ms + TTL_SLACK_MS
    redis.call('SET', key, string.format('%d:%d', start_ms, count + cost), 'PX', ttl_ms)
  else
    -- The other modes only ask whether the hit would pass.  They open no window, so they report the stored one's end.
    reset_ms = math.max(0, stored_start_ms + period_ms - now_ms)
  end
  return allowed, remaining, retry_after_ms, reset_ms, delay_ms
end
