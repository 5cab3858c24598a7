"""Which rules apply to a request, and under which key each rule counts it."""
