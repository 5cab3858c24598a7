"""What the members of a minirabbit cluster write into their log, their snapshots and their links.

Arguments go by position, so their number is a detail.  An argument or policy setting counts because each replica acts on it.
"""

from annotationlib import Format
from inspect import signature

from minirabbit.cluster import changes, commands, consensus, links, member, replica, snapshots
from minirabbit.cluster.home import Home
from minirabbit.definitions.document import SECTIONS
from minirabbit.definitions.policies import OPERATOR_SETTINGS, SETTINGS
from minirabbit.handlers.table import HANDLERS
from minirabbit.queues.arguments import WITH_EFFECT
from minirabbit.routing.routes import KINDS

LEADERS = ("ROTATE", "UPGRADE")
"""The kinds of the leader's own entries that came after the first cluster."""


def arguments(function):
    return [f"arguments={len(signature(function, annotation_format=Format.STRING).parameters)}"]


def commands_of(server, word):
    return {f"{word} {name}": arguments(getattr(server, name)) for name in (*server.COMMANDS, "publish")}


def constants(module, kind):
    return {name: value for name, value in vars(module).items() if name.isupper() and type(value) is kind}


def kinds():
    payloads = constants(member, bytes) | constants(consensus, bytes)
    stored = {name: value for name, value in vars(snapshots).items() if name.startswith("OF_")}
    return {
        "hello": [f"version={each}" for each in links.VERSIONS],
        **{f"payload {name}": [f"letter={letter.decode()}"] for name, letter in payloads.items()},
        **commands_of(Home, "link command"),
        **{f"error {each.__name__}": [f"number={number}"] for number, each in enumerate(commands.ERRORS)},
        **commands_of(replica.Replica, "command"),
        **{f"leader {name}": [f"number={number}"] for name, number in vars(replica).items() if name in LEADERS},
        **{f"change {name}": arguments(function) for name, function in changes.CHANGES.items()},
        **{f"change {name}": [] for name in changes.JOINS},
        **{f"section {name}": list(fields) for name, fields in SECTIONS.items()},
        "join setting": [*replica.JOIN_SETTINGS, *replica.LATER_SETTINGS],
        "method": sorted(handler.method.__name__ for handler in HANDLERS.values()),
        "exchange type": sorted(KINDS),
        "argument": sorted(WITH_EFFECT),
        "policy setting": sorted(SETTINGS),
        "operator policy setting": sorted(OPERATOR_SETTINGS),
        **{f"snapshot {name}": [",".join(fields)] for name, fields in stored.items()},
        "snapshot timer": [f"{number}={each.__name__}" for number, each in enumerate(snapshots.TIMERS)],
    }
