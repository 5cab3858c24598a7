"""The text of CLUSTER NODES, and of nodes.conf, in which a node keeps its view.  Both have a line for each node:

    id      address@bus port     flags          master  ping pong  epoch  link       slots
    1c97..  127.0.0.1:7000@17000 myself,master  -       0    0     1      connected  0-5460 [5061->-b5a2..]

The file has more facts behind the address, and a last line with two epochs.  redis-server reads our file, and we read its.
Our file says who has failed.  It leaves out mere suspicions, times and the state of links, so that it seldom changes.

Source: Redis 7.2 `cluster.c`, clusterGenNodeDescription and clusterLoadConfig.
"""

import re
from collections.abc import Callable
from random import Random

from miniredis.cluster import messages
from miniredis.cluster.view import Node, View, new_id
from miniredis.keyspace.slots import SLOTS, ranges_of, slot_range

FLAG_NAMES = {
    messages.MYSELF: "myself",
    messages.MASTER: "master",
    messages.REPLICA: "slave",
    messages.PFAIL: "fail?",
    messages.FAIL: "fail",
    messages.HANDSHAKE: "handshake",
    messages.NOADDR: "noaddr",
    messages.NOFAILOVER: "nofailover",
}
LINE = re.compile(
    r"(?P<id>[0-9a-z]{40}) (?P<ip>[\w.:-]*):(?P<port>\d{1,5})(@(?P<bus_port>\d{1,5}))?"
    r"(,(?P<hostname>[A-Za-z0-9.-]*)(?P<facts>,\S*)?)? (?P<flags>\S+) (?P<master>-|[0-9a-z]{40}) \d+ \d+ "
    r"(?P<epoch>\d{1,19}) \w+(?P<slots>( \S+)*)",
    re.ASCII,
)
SLOT_RANGE = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?")
OPEN_SLOT = re.compile(r"\[(\d{1,5})-([<>])-(\w{40})\]")
EPOCHS = re.compile(r"vars currentEpoch (\d{1,19}) lastVoteEpoch (\d{1,19})")


def node_line(view: View, node: Node, wall_ms: Callable[[int | None], int]) -> str:
    """Return the line of CLUSTER NODES for `node`.  `wall_ms` converts a node's time to milliseconds since 1970."""
    is_connected = node is view.myself or (node.link is not None and bool(node.link.wire.peer_ip))
    times = f"{wall_ms(node.ping_sent_at)} {wall_ms(node.pong_at)}"
    return _line(view, node, f",{node.hostname}" if node.hostname else "", node.flags, times, is_connected)


def file_text(view: View) -> str:
    """Return the content of nodes.conf."""
    lines = []
    for node in (view.myself, *view.others):
        facts = f",{node.hostname},tls-port=0,shard-id={node.shard_id}"
        lines.append(_line(view, node, facts, node.flags & ~messages.PFAIL, "0 0", is_connected=True))
    return "\n".join([*lines, f"vars currentEpoch {view.current_epoch} lastVoteEpoch {view.last_vote_epoch}", ""])


def _line(view: View, node: Node, facts: str, flags: int, times: str, is_connected: bool) -> str:
    slots = [f"{first}-{last}" if first < last else str(first) for first, last in ranges_of(node.slots)]
    if node is view.myself:
        flags |= messages.MYSELF
        slots += [f"[{slot}->-{target.id}]" for slot, target in view.migrating.items()]
        slots += [f"[{slot}-<-{source.id}]" for slot, source in view.importing.items()]
    words = [
        node.id,
        f"{node.ip}:{node.port}@{node.bus_port}{facts}",
        ",".join(name for flag, name in FLAG_NAMES.items() if flags & flag),
        node.master.id if node.master else "-",
        times,
        str((node.master or node).config_epoch),
        "connected" if is_connected else "disconnected",
    ]
    return " ".join(words + slots)


def read_view(text: str, random: Random) -> View:
    """Return the view in the content of nodes.conf.  An empty text gives a new node.  Raises ValueError."""
    lines = [line.strip() for line in text.splitlines() if line.strip()]
    if not lines:
        myself = Node(new_id(random), new_id(random))
        return View(myself, {myself.id: myself})
    epochs = _matched(EPOCHS, lines.pop())  # without its last line, the file may have lost others too
    rows = [_matched(LINE, line) for line in lines]
    nodes = {row["id"]: _node(row, random) for row in rows}
    own = [row["id"] for row in rows if "myself" in row["flags"].split(",")]
    if len(own) != 1 or len(nodes) != len(rows):
        raise ValueError("each node must have one line, and one of them the flag myself")
    view = View(nodes[own[0]], nodes, int(epochs[1]), int(epochs[2]))
    for row in rows:
        node = nodes[row["id"]]
        node.master = None if node.is_master else nodes.get(row["master"])
        for word in row["slots"].split():
            _read_slots(view, node, word)
    view.current_epoch = view.highest_epoch
    return view


def _node(row: re.Match[str], random: Random) -> Node:
    flags = row["flags"].split(",")
    port = int(row["port"])
    shard_id = re.search(r",shard-id=([0-9a-z]{40})\b", row["facts"] or "")
    node = Node(row["id"], shard_id[1] if shard_id else new_id(random), row["ip"], port, hostname=row["hostname"] or "")
    node.bus_port = int(row["bus_port"] or port + 10000)
    node.is_master, node.has_no_address, node.no_failover = (
        "slave" not in flags,
        "noaddr" in flags,
        "nofailover" in flags,
    )
    if "fail" in flags and "myself" not in flags:
        node.failed_at = 0
    node.config_epoch = int(row["epoch"]) if node.is_master else 0
    if max(node.port, node.bus_port) > 65535 or (row["slots"] and not node.is_master):
        raise ValueError(f"cannot understand {row[0][:200]!r}")
    return node


def _read_slots(view: View, node: Node, word: str) -> None:
    """Enter one word from the end of the line of `node` into `view`."""
    if (moving := OPEN_SLOT.fullmatch(word)) and int(moving[1]) < SLOTS and moving[3] in view.nodes:
        (view.migrating if moving[2] == ">" else view.importing)[int(moving[1])] = view.nodes[moving[3]]
        return
    found = _matched(SLOT_RANGE, word)
    first = int(found[1])
    last = int(found[2] or found[1])
    if not first <= last < SLOTS:
        raise ValueError(f"cannot understand {word!r}")
    view.assign(slot_range(first, last), node)


def _matched(pattern: re.Pattern[str], text: str) -> re.Match[str]:
    if (found := pattern.fullmatch(text)) is None:
        raise ValueError(f"cannot understand {text[:200]!r}")
    return found
