"""Which queues take a message: exchanges, their bindings, and one file for each way to match.

In reading order: exchanges.py and bindings.py say what an exchange and a binding are.  matchers.py says how an exchange
picks destinations, with the two simplest kinds; topics.py, headers.py and consistent_hash.py have one kind each.
routes.py puts them together: `Routing` is what the rest of the broker calls.
"""
