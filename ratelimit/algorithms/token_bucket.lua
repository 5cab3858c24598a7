-- The token bucket in Redis: it holds `capacity` tokens, and gains `rate` tokens in each `period_ms`.  See token_bucket.py.
--
-- It counts in fractions of a token, called *credit*: a token is `period_ms` credit, and each millisecond adds `rate`.
-- The key holds the time of the last hit and the credit at that time, as in "60000:2500".  Read fixed_window.lua first.

algorithms.token_bucket = function(key, now_ms, mode, cost, rate, period_ms, capacity, options)
  local full_credit = capacity * period_ms
  local starts_empty = find(options, 'e')

  -- Read the stored bucket, and refill it.
  local credit = starts_empty and 0 or full_credit
  local is_new = true
  local stored_reset_ms = 0  -- until the stored bucket is full
  local ahead_ms = 0         -- how far the stored time lies ahead, because the clock went back or the bucket is in debt
  local stored = call('GET', key)
  if stored then
    local last_text, credit_text = match(stored, '^(%d+):(%d+)$')
    local stored_credit = tonumber(credit_text)
    local elapsed_ms = now_ms - last_text
    stored_reset_ms = ceil((full_credit - stored_credit) / rate) - elapsed_ms
    is_new = elapsed_ms < -period_ms  -- the clock went far back
    if elapsed_ms > ceil(full_credit / rate) then  -- it had the time to fill, and `elapsed_ms * rate` could exceed 2^53
      credit = full_credit
    elseif elapsed_ms >= 0 then
      credit = min(stored_credit + elapsed_ms * rate, full_credit)
    elseif not is_new then  -- decide at the stored time, so that no millisecond refills the bucket twice
      credit = stored_credit
      ahead_ms = -elapsed_ms
    end
  end

  local needed_credit = cost * period_ms
  local is_allowed = needed_credit <= credit
  if is_allowed and mode ~= 'hit' then  -- the other modes only ask, and get the numbers from before the hit
    return 1, floor(credit / period_ms), 0, max(0, stored_reset_ms), 0
  end

  -- Take the tokens.  A bucket that starts empty denies its first hit, but is stored too, so that it begins to fill.
  if is_allowed then credit = credit - needed_credit end
  local remaining = floor(credit / period_ms)
  local reset_ms = ceil((full_credit - credit) / rate)
  local begins_to_fill = starts_empty and is_new and mode ~= 'peek'
  if is_allowed or begins_to_fill then
    local ttl_ms = ahead_ms + reset_ms + TTL_SLACK_MS
    if starts_empty then ttl_ms = ttl_ms + REMEMBERED_MS end
    call('SET', key, format('%d:%d', now_ms + ahead_ms, credit), 'PX', ttl_ms)
  end
  if is_allowed then return 1, remaining, 0, reset_ms, 0 end

  local retry_after_ms = ahead_ms + ceil((needed_credit - credit) / rate)
  return 0, remaining, retry_after_ms, ahead_ms + reset_ms, 0
end
