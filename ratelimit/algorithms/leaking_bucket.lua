-- The leaking bucket: a hit pours in P, R leak out a millisecond.  See leaking_bucket.py.
--
--   stored    "last_ms:level", level in units of 1/P of a hit, at most B*P
--   options   e: start with no room left; q: a queue, whose admitted hits wait

algorithms.leaking_bucket = function(key, now, mode, cost, rate, per, capacity, options)
  local full, brimful = capacity * per, find(options, 'e')
  local level = brimful and full or 0
  local state = call('GET', key)
  local old_reset = 0  -- before this hit
  local held = 0  -- the clock went back by so much, or the bucket is in debt for so long
  if state then
    local last, stored = match(state, '^(%d+):(%d+)$')
    local elapsed = now - last
    old_reset = ceil(stored / rate) - elapsed
    if elapsed >= 0 then
      level = elapsed > ceil(full / rate) and 0 or max(stored - elapsed * rate, 0)
    elseif elapsed >= -per then
      now, level = now - elapsed, tonumber(stored)
      held = -elapsed
    else
      state = nil
    end
  end

  local after = level + cost * per
  local delay = find(options, 'q') and ceil(level / rate) or 0
  local allowed = after <= full
  -- A caller that only asks gets the numbers from before the hit.
  if allowed and mode ~= 'hit' then return 1, floor((full - after) / per) + cost, 0, max(0, old_reset), delay end
  if allowed then level = after end
  local reset = ceil(level / rate)

  -- A bucket that starts without room denies its first hit, but must begin to leak.
  if allowed or (brimful and not state and mode ~= 'peek') then
    local keep_ms = held + reset + (brimful and REMEMBERED_MS or 0)
    call('SET', key, format('%d:%d', now, level), 'PX', keep_ms + TTL_SLACK_MS)
  end
  if allowed then return 1, floor((full - after) / per), 0, reset, delay end
  return 0, floor((full - level) / per), held + ceil((after - full) / rate), held + reset, 0
end
