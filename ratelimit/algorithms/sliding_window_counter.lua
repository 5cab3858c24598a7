-- The sliding window counter: two fixed windows, the older one fading away.  See sliding_window_counter.py.
--
--   stored    "began_ms:previous:current"
--   options   u: unaligned, the first hit opens the window; f: the fraction of a hit is rounded down

algorithms.sliding_window_counter = function(key, now, mode, cost, rate, per, capacity, options)
  local spare = find(options, 'f') and per - 1 or 0
  local previous, current, elapsed = 0, 0, nil
  local state = call('GET', key)
  local old_reset = 0  -- before this hit
  local held = 0  -- the clock went back by so much
  if state then
    local began, older, newer = match(state, '^(%d+):(%d+):(%d+)$')
    elapsed = now - began
    old_reset = 2 * per - elapsed
    if elapsed < -per or elapsed >= 2 * per then
      elapsed = nil
    elseif elapsed >= per then
      previous, elapsed = tonumber(newer), elapsed - per
    else
      previous, current = tonumber(older), tonumber(newer)
      if elapsed < 0 then held, elapsed = -elapsed, 0 end
    end
  end
  elapsed = elapsed or (find(options, 'u') and 0 or now % per)

  -- what this window may still take, in units of 1/P of a hit
  local room = (capacity - current) * per + spare - previous * (per - elapsed)
  local left = room - cost * per
  if left >= 0 then
    -- A caller that only asks gets the numbers from before the hit.
    if mode ~= 'hit' then return 1, floor(left / per) + cost, 0, max(0, old_reset), 0 end
    local began = now + held - elapsed
    local reset = 2 * per - elapsed
    call('SET', key, format('%d:%d:%d', began, previous, current + cost), 'PX', held + reset + TTL_SLACK_MS)
    return 1, floor(left / per), 0, reset, 0
  end
  local free, wait = capacity - cost - current, nil
  if free >= 0 then
    wait = per - elapsed - floor((free * per + spare) / previous)
  else
    wait = 2 * per - elapsed - floor(((free + current) * per + spare) / current)
  end
  return 0, max(0, floor(room / per)), wait, (current > 0 and 2 * per or per) - elapsed, 0
end
