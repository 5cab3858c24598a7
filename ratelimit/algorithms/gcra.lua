-- GCRA in Redis: a bucket whose whole state is one moment, the theoretical arrival time (TAT).  See gcra.py.
--
-- It counts time in units of 1/`rate` ms, so that a hit moves TAT on by exactly `period_ms` units.  The key holds TAT as
-- whole milliseconds and a remainder of units, as in "60000:2".  Read fixed_window.lua first.
--
-- Lua's numbers are doubles, and `now_ms * rate` would exceed 2^53.  So only the distance from now to TAT is multiplied.

algorithms.gcra = function(key, now_ms, mode, cost, rate, period_ms, capacity, options)
  local burst_span = capacity * period_ms  -- how many units TAT may be ahead of now
  local starts_empty = find(options, 'e')

  -- Read the stored TAT.  `spent` is how many units it is ahead of now.  More than `burst_span` is a debt.
  local spent = starts_empty and burst_span or 0
  local is_new = true
  local stored_reset_ms = 0  -- until the stored bucket is full
  local stored = call('GET', key)
  if stored then
    local tat_text, remainder_text = match(stored, '^(%d+):(%d+)$')
    local remainder = tonumber(remainder_text)
    local ahead_ms = tat_text - now_ms
    stored_reset_ms = ahead_ms + min(remainder, 1)

    -- A debt is at most one period.  If TAT lies further ahead, the clock went far back.
    local beyond_ms = ahead_ms - period_ms
    local clock_went_far_back = beyond_ms > ceil(burst_span / rate)  -- this comes first, to keep the product below small
      or (beyond_ms >= 0 and beyond_ms * rate + remainder > burst_span)
    if not clock_went_far_back then
      is_new = false
      spent = max(max(ahead_ms, -1) * rate + remainder, 0)  -- a TAT that has passed means a full bucket
    end
  end

  local spent_after = spent + cost * period_ms
  local is_allowed = spent_after <= burst_span
  if is_allowed and mode ~= 'hit' then  -- the other modes only ask, and get the numbers from before the hit
    return 1, floor((burst_span - spent) / period_ms), 0, max(0, stored_reset_ms), 0
  end

  -- Move TAT on.  A bucket that starts empty denies its first hit, but is stored too, so that it begins to fill.
  if is_allowed then spent = spent_after end
  local remaining = floor((burst_span - spent) / period_ms)
  local reset_ms = ceil(spent / rate)
  local begins_to_fill = is_new and mode ~= 'peek'
  if is_allowed or begins_to_fill then
    local whole_ms = floor(spent / rate)
    local ttl_ms = reset_ms + TTL_SLACK_MS
    if starts_empty then ttl_ms = ttl_ms + REMEMBERED_MS end
    call('SET', key, format('%d:%d', now_ms + whole_ms, spent - whole_ms * rate), 'PX', ttl_ms)
  end
  if is_allowed then return 1, remaining, 0, reset_ms, 0 end

  local retry_after_ms = ceil((spent_after - burst_span) / rate)
  return 0, max(0, remaining), retry_after_ms, reset_ms, 0
end
