"""`mini up`: the supervisor, its control socket, and what it prints."""
