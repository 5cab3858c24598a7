"""The commands, in modules by data type or subject.  Importing this package fills the command table."""

import importlib

CHAPTERS = (
    "strings",
    "bitmaps",
    "hyperloglog",
    "lists",
    "sets",
    "hashes",
    "hash_expiry",
    "sorted_sets",
    "sorted_set_ranges",
    "sorted_set_algebra",
    "geo",
    "streams",
    "stream_groups",
    "stream_reading",
    "stream_pending",
    "stream_info",
    "keys",
    "sorting",
    "dump",
    "migrate",
    "transactions",
    "pubsub",
    "scripting",
    "functions",
    "connection",
    "memory",
    "clients",
    "tracking",
    "acl",
    "databases",
    "server",
    "replication",
    "cluster",
    "info",
    "config",
    "command_docs",
    "slowlog",
    "latency",
    "debug",
)

for _chapter in CHAPTERS:
    importlib.import_module(f"miniredis.commands.{_chapter}")
