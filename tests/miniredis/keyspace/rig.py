"""Commands that write, read, move and expire keys, for random runs."""

LINES = (
    *["SET {} 1", "SET {} 2 PX 40", "MSET {} 3 {} 4", "INCR {}", "RPUSH {} a", "XADD {} * a b"] * 5,
    *["GET {}", "TYPE {}", "PTTL {}", "DEL {}", "LPOP {}", "PERSIST {}", "PEXPIRE {} 90", "RENAME {} {}"] * 2,
    *["MOVE {} 1", "SWAPDB 0 1", "OBJECT IDLETIME {}", "DBSIZE", "DEBUG DIGEST", "INFO keyspace"],
    *["CONFIG SET maxmemory 1gb", "CONFIG SET maxmemory 0"],
)
