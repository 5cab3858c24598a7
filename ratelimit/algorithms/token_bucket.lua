-- The token bucket: credit grows by R a millisecond, a hit takes P of it.  See token_bucket.py.
--
--   stored    "last_ms:credit", credit in units of 1/P of a token, at most B*P
--   options   e: start empty
--
-- elapsed * R could exceed 2^53 for an idle key.  So a bucket that had enough time to fill is simply set to full.

algorithms.token_bucket = function(key, now, mode, cost, rate, per, capacity, options)
  local full, empty = capacity * per, find(options, 'e')
  local credit = empty and 0 or full
  local state = call('GET', key)
  local old_reset = 0  -- before this hit
  local held = 0  -- the clock went back by so much, or the bucket is in debt for so long
  if state then
    local last, stored = match(state, '^(%d+):(%d+)$')
    local elapsed = now - last
    old_reset = ceil((full - stored) / rate) - elapsed
    if elapsed >= 0 then
      credit = elapsed > ceil(full / rate) and full or min(stored + elapsed * rate, full)
    elseif elapsed >= -per then
      now, credit = now - elapsed, tonumber(stored)
      held = -elapsed
    else
      state = nil
    end
  end

  local left = credit - cost * per
  local allowed = left >= 0
  -- A caller that only asks gets the numbers from before the hit.
  if allowed and mode ~= 'hit' then return 1, floor(left / per) + cost, 0, max(0, old_reset), 0 end
  if allowed then credit = left end
  local reset = ceil((full - credit) / rate)

  -- A bucket that starts empty denies its first hit, but must begin to fill.
  if allowed or (empty and not state and mode ~= 'peek') then
    local keep_ms = held + reset + (empty and REMEMBERED_MS or 0)
    call('SET', key, format('%d:%d', now, credit), 'PX', keep_ms + TTL_SLACK_MS)
  end
  if allowed then return 1, floor(left / per), 0, reset, 0 end
  return 0, floor(credit / per), held + ceil(-left / rate), held + reset, 0
end
