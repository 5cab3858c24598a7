"""What the nodes of a cluster tell each other for the management API.

Every node has the definitions and the quorum queues.  But only its own node knows a connection, or the messages of a
classic queue.  So the node that got a request first asks the others for their reports, over the links of the cluster:

    question   ["queues", prefix]               a subject, and how the keys of the wanted objects begin
    answer     [{key: view, ...}, ticket]       at most PIECE views.  If there are more, ask ["more", ticket]

A *view* is an object as the API shows it, and a *tally* has only the counts of a queue (views.py).

A long report takes several questions, so that it does not block the node that answers.  A node that does not answer in
time is left out.  A node may have no management port, so this file must not import aiohttp.
"""

import asyncio
import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property, partial
from itertools import count
from typing import TYPE_CHECKING, Any

from minirabbit.cluster.proxies import RemoteSubscription
from minirabbit.errors import AmqpError, ConnectionForced, NotFound
from minirabbit.management import views
from minirabbit.management.node_views import broker_counters, counted, listener_views, node_view
from minirabbit.management.rates import Rates
from minirabbit.management.views import Tally, View

if TYPE_CHECKING:
    from minirabbit.cluster.answers import Answer
    from minirabbit.cluster.member import Member
    from minirabbit.queues.queue import Queue
    from minirabbit.server import Server

PIECE = 500
TIMEOUT_SECONDS = 1.0
"""How long a node may stay silent after a question.  One that is heard meanwhile has `cluster_pause_after` to answer."""
FORGET_SECONDS = 5.0
"""How long the rest of a report waits for its question, unless `cluster_pause_after` is longer."""
OF_CONSUMERS = {"consumers", "waiting"}
"""The subjects for which a node also asks itself: the queues in its virtual hosts are proxies, which list no consumers."""
BY_QUEUE = {"queues", "tallies", *OF_CONSUMERS}
"""The subjects whose keys begin with a virtual host and a queue."""

Question = tuple[str | int, ...]
Report = Iterator[tuple[str, Callable[[], Any]]]
"""The objects of a subject, each with its key and a function that returns its view."""


def key_of(*names: str) -> str:
    """Return the key of an object in a report.  For example, the queue "jobs" in "/" has the key "1:/4:jobs".

    Because of the lengths, the key of a virtual host is a prefix of the keys of its own queues, and of no others.
    """
    return "".join(f"{len(name)}:{name}" for name in names)


# -- answering ------------------------------------------------------------------------------------------------------------


class Reporter:
    """Answers the questions of other nodes.  Each subject has a method of its name."""

    def __init__(self, server: Server, member: Member) -> None:
        self.server = server
        self.broker = server.broker
        self.member = member
        self._rests: dict[int, list[tuple[str, Callable[[], Any]]]] = {}  # what is left of long reports, by ticket
        self._tickets = count(1)

    @cached_property
    def rates(self) -> Rates:
        """The rates, which are sampled only after the first question."""
        rates = Rates(partial(counted, self.server), lambda: self.broker.now_ms)
        self.server.background.start(rates.run(), "rates for other nodes")
        return rates

    def answer(self, question: bytes) -> bytes:
        """Return the next piece of a report or the first messages of a queue, or close connections.  Raises NotFound."""
        subject, *arguments = json.loads(question)
        if subject == "close":
            close_sessions(self.server, *arguments)
            return b"null"

        if subject == "peek":
            queue = self.member.home.queues.get(arguments[0])
            messages = [] if queue is None else views.first_messages(queue)  # it may have been deleted meanwhile
            return json.dumps(messages, default=views.plain).encode()

        if subject == "more":
            earlier_ticket = arguments[0]
            rest = self._rests.pop(earlier_ticket, [])
            if not rest:
                raise NotFound("the rest of this report is forgotten")
        else:
            report: Report = getattr(self, subject)()
            prefix = arguments[0]
            rest = [(key, make_view) for key, make_view in report if key.startswith(prefix)]

        ticket = 0  # says that this piece is the last
        if len(rest) > PIECE:
            ticket = next(self._tickets)
            self._rests[ticket] = rest[PIECE:]
            forget_s = max(FORGET_SECONDS, self.member.settings.cluster_pause_after / 1000)
            self.server.loop.call_later(forget_s, self._rests.pop, ticket, None)
        piece = {key: make_view() for key, make_view in rest[:PIECE]}
        return json.dumps([piece, ticket], default=views.plain).encode()

    def node(self) -> Report:
        yield self.member.name, partial(node_view, self.server)

    def totals(self) -> Report:
        yield self.member.name, partial(totals_of, self.server, self.rates)

    def queues(self) -> Report:
        for host in self.broker.virtual_hosts.values():
            for queue in host.queues.values():
                if queue.number in self.member.home.queues:
                    yield key_of(host.name, queue.name), partial(views.queue_view, self.broker, host, queue, self.rates)

    def tallies(self) -> Report:
        for queue in self.member.home.queues.values():
            yield key_of(queue.host.name, queue.name), partial(self._tally, queue)

    def connections(self) -> Report:
        for session, client in self.server.clients.items():
            yield session.name, partial(views.connection_view, self.broker, session, client, self.rates)

    def channels(self) -> Report:
        for session, client in self.server.clients.items():
            for channel in session.channels.values():
                yield views.channel_name(channel), partial(views.channel_view, self.broker, channel, client)

    def consumers(self) -> Report:
        channels = (channel for session in self.server.clients for channel in session.channels.values())
        for channel in channels:
            for consumer in channel.subscriptions.values():
                queue = consumer.queue
                if queue is not None and isinstance(consumer, RemoteSubscription):
                    key = key_of(queue.host.name, queue.name, str(self.member.id), str(consumer.number))
                    yield key, partial(views.consumer_view, self.broker, channel.vhost, queue, consumer)

    def waiting(self) -> Report:
        """Yield which consumers wait, and which is the single active one.  Only the node of the queue knows that."""
        of_quorum_queues = [(node, each.clients) for node, each in self.member.replica.machine.incarnations.items()]
        of_classic_queues = self.member.home.origins.items()
        for node, origin in (*of_quorum_queues, *of_classic_queues):
            consumers = (each for channel in origin.channels.values() for each in channel.consumers.values())
            for consumer in consumers:
                queue = consumer.queue
                if queue is not None and queue.active is not None:
                    key = key_of(queue.host.name, queue.name, str(node), str(consumer.number))
                    yield key, partial(views.activity_view, queue, consumer)

    def _tally(self, queue: Queue) -> Tally:
        """Copy the counts of a queue, whose attributes have the names of the tally's fields."""
        tally = Tally._make(getattr(queue, name, ()) for name in Tally._fields)
        rates = self.rates.of(queue, len(views.DOWN.rates))
        return tally._replace(consumers=[consumer.tag for consumer in queue.consumers], rates=rates)


def totals_of(server: Server, rates: Rates) -> View:
    """Return a node's part of the overview.  `clients` has the number of channels of each connection, by user."""
    counters = broker_counters(server.broker)
    clients = defaultdict(list)
    for session in server.broker.sessions:
        clients[session.user.name if session.user else ""].append(len(session.channels))
    per_second = rates.of(server.broker, len(counters))
    return {"counters": counters, "rates": per_second, "clients": clients, "listeners": listener_views(server)}


def close_sessions(server: Server, field: str, value: str, reason: str) -> None:
    """Close this node's connections whose `field` ("name" or "user") has this value."""
    error = ConnectionForced(reason)  # it cuts the text to the length that Connection.Close can hold
    server.begin_turn()
    for session in list(server.clients):
        user_name = session.user.name if session.user else None
        actual = session.name if field == "name" else user_name
        if actual == value:
            session.close(error.code, error.text)


# -- asking ---------------------------------------------------------------------------------------------------------------


async def gather(
    server: Server, member: Member, subjects: Iterable[str], prefix: str, timeout_s: float
) -> dict[str, dict[str, Any]]:
    """Return the reports of the nodes that are online: for each subject, the views by their keys."""
    reports: dict[str, dict[str, Any]] = {subject: {} for subject in subjects}

    async def read(node: int, subject: str) -> None:
        question: Question = (subject, prefix if subject in BY_QUEUE else "")
        with suppress(AmqpError, TimeoutError):
            while True:
                piece, ticket = await ask(server, member, node, question, timeout_s)
                reports[subject] |= piece
                if not ticket:
                    return
                question = ("more", ticket)

    reads = []
    for node in sorted(member.online):
        for subject in reports:
            if node != member.id or subject in OF_CONSUMERS:
                reads.append(read(node, subject))
    await asyncio.gather(*reads)
    return reports


async def tell(server: Server, member: Member, questions: Mapping[str, Question]) -> list[str]:
    """Send each named node its question, and return the names of those that have not answered."""
    pending = {
        name: ask(server, member, node, questions[name]) for node, name in member.names.items() if name in questions
    }
    answers = await asyncio.gather(*pending.values(), return_exceptions=True)
    return [name for name, answer in zip(pending, answers, strict=True) if isinstance(answer, Exception)]


async def ask(server: Server, member: Member, node: int, question: Question, timeout_s: float = TIMEOUT_SECONDS) -> Any:
    """Return a node's answer to one question.  Raises AmqpError or TimeoutError if there is none.

    A node that is only slow gets more time, unless the caller is in a hurry, and names less than TIMEOUT_SECONDS.
    """
    server.begin_turn()  # the question leaves at the end of a turn
    answer = member.ask(node, json.dumps(question).encode())
    deadline_ms = member.now_ms + member.settings.cluster_pause_after
    while True:
        began_ms = member.running_ms
        try:
            async with asyncio.timeout(timeout_s):
                return json.loads(await result_of(answer))
        except TimeoutError:
            is_heard = node in member.peers and member.peers[node].heard_ms > began_ms
            is_in_a_hurry = timeout_s < TIMEOUT_SECONDS
            if not is_heard or is_in_a_hurry or member.now_ms >= deadline_ms:
                raise


async def result_of(answer: Answer) -> Any:
    """Wait for an answer of the cluster, and return its result or raise its error."""
    if not answer.done:
        done = asyncio.Event()
        answer.then(done.set)
        await done.wait()
    return answer.result()
