"""The commands that a Redis master may pass on, the contents of its snapshots, and the messages of sentinels and the bus."""

import re
from importlib.util import find_spec

import miniredis.commands  # noqa: F401  fills the table
from miniredis.command import COMMANDS, MAY_REPLICATE, WRITE
from miniredis.rdb import format as rdb
from miniredis.rdb import writer
from miniredis.sentinel import commands as sentinel
from miniredis.sentinel.watching import HELLO, HELLO_CHANNEL


def kinds():
    found = {}
    for command in (each for top in COMMANDS.values() for each in (top, *top.subcommands.values())):
        if command.flags & (WRITE | MAY_REPLICATE):
            options = re.findall(r"\b[A-Z]+\b", command.usage)[command.name.count("|") + 1 :]
            found[f"command {command.name}"] = sorted(set(options))
    numbers = {value for name, value in vars(rdb).items() if name.isupper() and type(value) is int}
    found["snapshot"] = [f"version={writer.VERSION}", f"newest={rdb.VERSION_NEWEST}"]
    found["snapshot types and opcodes"] = [str(number) for number in sorted(numbers)]
    found["sentinel hello"] = [HELLO_CHANNEL, f"fields={HELLO.groups}"]
    found["sentinel vote"] = [",".join(sentinel.COMMANDS["sentinel|is-master-down-by-addr"][0].split()[2:])]
    if find_spec("miniredis.cluster"):
        from miniredis.cluster import messages

        for each in messages.Type:
            found[f"bus {each.name}"] = [f"number={each.value}"]
        found["bus format"] = [f"version={messages.VERSION}", messages.HEADER.format, messages.GOSSIP.format]
    return found
