"""`mini ratelimit plot`: what each rate limiter does with the same requests."""
