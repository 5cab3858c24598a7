-- The fixed window in Redis: at most `capacity` hits in each window of `per` milliseconds.  See fixed_window.py.
--
--   stored    "began_ms:count"
--   options   u: unaligned, so the first hit opens the window, and not the clock
--   returns   allowed (1 or 0), remaining, retry_after_ms, reset_ms, delay_ms
--
-- The textbook's INCR with an EXPIRE would do for a limit of cost 1, but counts what it denies.
-- stores/driver.lua calls this function, and has the helpers `store` and `admitted`.

algorithms.fixed_window = function(key, now, cost, rate, per, capacity, options)
  -- Read the window.  It is over after one period, or if the clock has gone far back.
  local began, count, old_expires
  local state = call('GET', key)
  if state then
    began, count = match(state, '^(%d+):(%d+)$')
    old_expires = began + per
    local elapsed = now - began
    if elapsed < -per or elapsed >= per then began = nil end
  end
  if not began then
    began = find(options, 'u') and now or now - now % per
    count = 0
  end

  -- Deny the hit if the window has no room for it.
  local ends_in_ms = min(began + per - now, per)
  local left = capacity - count - cost
  if left < 0 then return 0, capacity - count, ends_in_ms, ends_in_ms, 0 end

  -- Count it.  The key may expire at the window's end.
  store(key, began + per, began, count + cost)
  return admitted(cost, old_expires, left, ends_in_ms, 0)
end
