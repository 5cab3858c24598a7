-- The fixed window in Redis: at most `capacity` hits in each window of `per` milliseconds.  See fixed_window.py.
--
--   stored    "began_ms:count"
--   mode      'hit' counts the hit; the other modes only ask whether it would pass
--   options   u: unaligned, so the first hit opens the window, and not the clock
--   returns   allowed (1 or 0), remaining, retry_after_ms, reset_ms, delay_ms
--
-- The textbook's INCR with an EXPIRE would do for a limit of cost 1, but counts what it denies.
-- stores/driver.lua calls this function.  `call` is short for `redis.call`, and `match` for `string.match`, and so on.

algorithms.fixed_window = function(key, now, mode, cost, rate, per, capacity, options)
  -- Read the window.  It is over after one period, or if the clock has gone far back.
  local began, count
  local stored_ends_in_ms = 0
  local state = call('GET', key)
  if state then
    began, count = match(state, '^(%d+):(%d+)$')
    local elapsed = now - began
    stored_ends_in_ms = per - elapsed
    if elapsed < -per or elapsed >= per then began = nil end
  end

  -- Without a window, open a new one.
  if not began then
    began = find(options, 'u') and now or now - now % per
    count = 0
  end

  -- Deny the hit if the window has no room for it.
  local ends_in_ms = began + per - now
  local reset_ms = min(ends_in_ms, per)  -- the two differ only if the clock has gone back
  local left = capacity - count - cost
  if left < 0 then return 0, capacity - count, reset_ms, reset_ms, 0 end

  -- A caller that only asks gets the numbers from before the hit.
  if mode ~= 'hit' then return 1, capacity - count, 0, max(0, stored_ends_in_ms), 0 end

  -- Count the hit.  The key expires just after the window's end, so Redis forgets idle callers.
  call('SET', key, format('%d:%d', began, count + cost), 'PX', ends_in_ms + TTL_SLACK_MS)
  return 1, left, 0, reset_ms, 0
end
