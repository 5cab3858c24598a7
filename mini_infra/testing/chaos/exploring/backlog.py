"""How much work waits in a broker.  The test's process loads this file through `our_module`.

Redis      the members of each list, set and sorted set, and the lag and the pending entries of each group of a stream
RabbitMQ   the ready and the unacknowledged messages of each queue
Kafka      the lag of each group
"""

import asyncio
import socket
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any
from urllib.parse import unquote, urlsplit

import hiredis

from mini_infra.testing.kafka_security import Security
from minikafka.client.offsets import LATEST
from minikafka.security.protection import client_dialler
from serving.config import Given
from tooling.status import json_api, kafka

TIMEOUT_S = 10.0
SIZES = {b"list": "LLEN", b"set": "SCARD", b"zset": "ZCARD"}


def read(protocol: str, nodes: Sequence[Any]) -> Counter[str]:
    """Return the waiting work by the name of its place.  Raises OSError."""
    counts: Counter[str] = Counter()
    if protocol == "kafka":
        with ThreadPoolExecutor(1) as thread:  # the test may run an event loop already
            counts = thread.submit(asyncio.run, _lags(nodes)).result()
    elif protocol == "amqp":
        for queue in json_api.ask(nodes[0].management_url, "/api/queues", TIMEOUT_S):
            counts[f"queue {queue['name']}"] += queue.get("messages", 0)
    elif protocol == "redis":
        for node in nodes:  # a replica has the same keys
            counts |= _members(node) if node.package == "miniredis" else Counter()
    return +counts


def _members(node: Any) -> Counter[str]:
    counts: Counter[str] = Counter()
    with socket.create_connection((node.host, node._own_port()), TIMEOUT_S) as connection:
        reader = hiredis.Reader()

        def ask(*commands: tuple[Any, ...]) -> list[Any]:
            connection.sendall(b"".join(map(hiredis.pack_command, commands)))
            replies: list[Any] = []
            while len(replies) < len(commands):
                if (reply := reader.gets()) is not False:
                    replies.append(reply)
                elif data := connection.recv(65536):
                    reader.feed(data)
                else:
                    raise ConnectionError(f"{node.name} has closed the connection")
            return replies

        if (url := urlsplit(node.url)).password:
            ask(("AUTH", unquote(url.username or "default"), unquote(url.password)))
        if isinstance(keyspace := ask(("INFO", "keyspace"))[0], Exception):
            raise OSError(f"{node.name} does not show its keys: {keyspace}")
        for database in (line[2:].partition(b":")[0] for line in keyspace.split() if line.startswith(b"db")):
            keys = ask(("SELECT", database), ("KEYS", "*"))[1]
            kinds = dict(zip(keys, ask(*(("TYPE", key) for key in keys)), strict=True))
            queries = {key: (SIZES[kind], key) for key, kind in kinds.items() if kind in SIZES}
            queries |= {key: ("XINFO", "GROUPS", key) for key, kind in kinds.items() if kind == b"stream"}
            for key, reply in zip(queries, ask(*queries.values()), strict=True):
                name = key.decode(errors="replace") + (f" of database {database.decode()}" if database != b"0" else "")
                counts[name] = _size_in(reply)
    return counts


def _size_in(reply: Any) -> int:
    """Return a count, or the work of a stream's groups.  An error says that the key has just changed."""
    if isinstance(reply, list):
        groups = [dict(zip(each[::2], each[1::2], strict=True)) for each in reply]
        return sum(each[b"pending"] + (each.get(b"lag") or 0) for each in groups)
    return reply if isinstance(reply, int) else 0


async def _lags(brokers: Sequence[Any]) -> Counter[str]:
    """In a topic that a group reads, a partition without a committed offset lags by all its records."""
    login = [Given(name, [value], "") for name, value in Security.of(brokers[0].settings).of_java().items()]
    lags: Counter[str] = Counter()
    with closing(kafka.Nodes(TIMEOUT_S, client_dialler(login))) as nodes:
        await nodes.find([broker.address for broker in brokers])
        groups = [group for broker in nodes.brokers for group in (await kafka.groups_of(nodes, broker))[1]]
        leaders = {
            (topic.name or "", each.partition_index): each.leader_id
            for topic in await nodes.topics()
            for each in topic.partitions
        }
        for broker in nodes.brokers:
            led = [place for place, leader in leaders.items() if leader == broker]
            for place, end in (await kafka.offsets_of(nodes, broker, led, LATEST, kafka.CONSUMER)).items():
                for group in groups:
                    if any(topic == place[0] for topic, _ in group["committed"]):
                        lags[f"the lag of group {group['name']}"] += max(0, end - group["committed"].get(place, 0))
    return lags
