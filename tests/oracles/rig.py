"""The table of commands, as a server answers it to COMMAND."""

import hiredis

COMMANDS_OF_7_4 = {"hexpire", "hpexpire", "hexpireat", "hpexpireat", "hpersist", "httl", "hpttl", "hexpiretime",
                   "hpexpiretime"}  # fmt: skip


def parsed(reply):
    reader = hiredis.Reader(encoding="utf-8")
    reader.feed(reply)
    return reader.gets()


def by_name(rows):
    """Return commands and subcommands by name.  A remark on a key is prose, so only its presence is kept."""
    found = {}
    for row in rows:
        specs = [dict(zip(spec[::2], spec[1::2], strict=True)) for spec in row[8]]
        found[row[0]] = [*row[:8], [{**spec, "notes": "notes" in spec} for spec in specs]]
        found |= by_name(row[9])
    return found
