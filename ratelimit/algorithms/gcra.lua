-- GCRA: one timestamp per key, TAT.  This is the arithmetic of gcra.py for numbers that are doubles.
--
--   stored    "tat_ms:remainder", TAT in whole milliseconds and what is left of it in units of 1/R ms
--   spent     TAT - now in units of 1/R ms, B*P in an empty bucket, and more in one that is in debt
--   options   e: start empty
--
-- now * R would exceed 2^53, so only TAT - now is used: `ahead` is capped before it is multiplied.

algorithms.gcra = function(key, now, cost, rate, per, capacity, options)
  local full = capacity * per
  local horizon = ceil(full / rate)
  local empty = find(options, 'e')
  local spent, is_new = empty and full or 0, true
  local state, expired = call('GET', key), nil
  if state then
    local tat, rest = match(state, '^(%d+):(%d+)$')
    expired = tat + min(rest, 1)
    local ahead, beyond = tat - now, tat - now - per
    if beyond <= horizon and (beyond < 0 or beyond * rate + rest <= full) then  -- else the clock went far back
      spent = max(max(ahead, -1) * rate + rest, 0)
      is_new = false
    end
  end

  local left = full - spent - cost * per
  if left >= 0 then spent = spent + cost * per end
  local reset = ceil(spent / rate)
  local expires, whole = now + reset + (empty and REMEMBERED_MS or 0), floor(spent / rate)
  if left >= 0 then
    store(key, expires, now + whole, spent - whole * rate)
    return admitted(cost, expired, floor(left / per), reset, 0)
  end
  if is_new then store_even_if_dry(key, expires, now + whole, spent - whole * rate) end
  return 0, max(0, floor((full - spent) / per)), ceil(-left / rate), reset, 0
end
