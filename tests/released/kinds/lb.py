"""What backends write into a registry.  ratelimit.py has the limits and idempotency keys that balancers share."""

from dataclasses import fields

from lb.discovery.entries import read_entry


def kinds():
    entry = read_entry("127.0.0.1:8000", "counter=1 lease=10 weight=2 standby")
    # `inherits_weight` is not written.  It notes that an entry has no weight, which every release accepts.
    written = [each.name for each in fields(entry.backend) if each.name.lstrip("_") != "inherits_weight"]
    return {"registry entry": str(entry).split(), "registered backend": written}
