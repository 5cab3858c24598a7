-- GCRA: one timestamp per key, TAT.  This is the arithmetic of gcra.py for numbers that are doubles.
--
--   stored    "tat_ms:remainder", TAT in whole milliseconds and what is left of it in units of 1/R ms
--   spent     TAT - now in units of 1/R ms, B*P in an empty bucket, and more in one that is in debt
--   options   e: start empty
--
-- now * R would exceed 2^53, so only TAT - now is used: `ahead` is capped before it is multiplied.

algorithms.gcra = function(key, now, mode, cost, rate, per, capacity, options)
  local full = capacity * per
  local horizon = ceil(full / rate)
  local empty = find(options, 'e')
  local spent, is_new = empty and full or 0, true
  local state = call('GET', key)
  local old_reset = 0  -- before this hit
  if state then
    local tat, rest = match(state, '^(%d+):(%d+)$')
    local ahead, beyond = tat - now, tat - now - per
    old_reset = ahead + min(rest, 1)
    if beyond <= horizon and (beyond < 0 or beyond * rate + rest <= full) then  -- else the clock went far back
      spent = max(max(ahead, -1) * rate + rest, 0)
      is_new = false
    end
  end

  local left = full - spent - cost * per
  local allowed = left >= 0
  -- A caller that only asks gets the numbers from before the hit.
  if allowed and mode ~= 'hit' then return 1, floor(left / per) + cost, 0, max(0, old_reset), 0 end
  if allowed then spent = spent + cost * per end
  local reset = ceil(spent / rate)

  -- A bucket that starts empty denies its first hit, but must begin to fill.
  if allowed or (is_new and mode ~= 'peek') then
    local whole = floor(spent / rate)
    local keep_ms = reset + (empty and REMEMBERED_MS or 0)
    call('SET', key, format('%d:%d', now + whole, spent - whole * rate), 'PX', keep_ms + TTL_SLACK_MS)
  end
  if allowed then return 1, floor(left / per), 0, reset, 0 end
  return 0, max(0, floor((full - spent) / per)), ceil(-left / rate), reset, 0
end
