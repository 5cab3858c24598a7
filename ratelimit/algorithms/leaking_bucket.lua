-- The leaking bucket in Redis: it holds `capacity` hits, and leaks `rate` in each `period_ms`.  See leaking_bucket.py.
--
-- The level counts in fractions of a hit: a hit pours in `period_ms`, and `rate` leaks out in each millisecond.
-- The key holds the time of the last hit and the level at that time, as in "60000:2500".  Read fixed_window.lua first.

algorithms.leaking_bucket = function(key, now_ms, mode, cost, rate, period_ms, capacity, options)
  local full_level = capacity * period_ms
  local starts_without_room = find(options, 'e')
  local is_queue = find(options, 'q')

  -- Read the stored bucket, and let it leak.
  local level = starts_without_room and full_level or 0
  local is_new = true
  local stored_reset_ms = 0  -- until the stored bucket is empty
  local ahead_ms = 0         -- how far the stored time lies ahead, because the clock went back or the bucket is in debt
  local stored = call('GET', key)
  if stored then
    local last_text, level_text = match(stored, '^(%d+):(%d+)$')
    local stored_level = tonumber(level_text)
    local elapsed_ms = now_ms - last_text
    stored_reset_ms = ceil(stored_level / rate) - elapsed_ms
    is_new = elapsed_ms < -period_ms  -- the clock went far back
    if elapsed_ms > ceil(full_level / rate) then  -- it had the time to run empty, and `elapsed_ms * rate` could exceed 2^53
      level = 0
    elseif elapsed_ms >= 0 then
      level = max(stored_level - elapsed_ms * rate, 0)
    elseif not is_new then  -- decide at the stored time, so that no millisecond leaks twice
      level = stored_level
      ahead_ms = -elapsed_ms
    end
  end

  local new_level = level + cost * period_ms
  local is_allowed = new_level <= full_level
  local delay_ms = is_queue and ceil(level / rate) or 0  -- in a queue, a hit waits until those before it have leaked out
  if is_allowed and mode ~= 'hit' then  -- the other modes only ask, and get the numbers from before the hit
    return 1, floor((full_level - level) / period_ms), 0, max(0, stored_reset_ms), delay_ms
  end

  -- Pour the hit in.  A bucket that starts without room denies its first hit, but is stored too, so that it begins to leak.
  if is_allowed then level = new_level end
  local remaining = floor((full_level - level) / period_ms)
  local reset_ms = ceil(level / rate)
  local begins_to_leak = starts_without_room and is_new and mode ~= 'peek'
  if is_allowed or begins_to_leak then
    local ttl_ms = ahead_ms + reset_ms + TTL_SLACK_MS
    if starts_without_room then ttl_ms = ttl_ms + REMEMBERED_MS end
    call('SET', key, format('%d:%d', now_ms + ahead_ms, level), 'PX', ttl_ms)
  end
  if is_allowed then return 1, remaining, 0, reset_ms, delay_ms end

  local retry_after_ms = ahead_ms + ceil((new_level - full_level) / rate)
  return 0, remaining, retry_after_ms, ahead_ms + reset_ms, 0
end
