"""What the broker provides to its virtual hosts: the time, the two stores, timers, policies, and a way for dead letters.

`Services` is the lowest of the three classes that make up the broker (broker.py draws them).  It knows no virtual host,
no user and no connection.  It is all that a virtual host sees of the broker.
"""

from base64 import urlsafe_b64encode
from collections import deque
from collections.abc import Mapping
from random import Random
from typing import TYPE_CHECKING, Any, Protocol

from minirabbit.definitions.policies import Policies
from minirabbit.queues.held_letters import HeldLetters
from minirabbit.queues.large_headers import LargeHeaders
from minirabbit.queues.timers import TURN_WORK, Timers
from minirabbit.resources.alarms import Alarms
from minirabbit.resources.counters import Counts
from minirabbit.settings.typed_settings import RabbitSettings
from minirabbit.store.definitions import Definitions, check_storable
from minirabbit.versions import DEFAULT_VERSION

if TYPE_CHECKING:
    from minirabbit.message import Message
    from minirabbit.queues.queue import Queue
    from minirabbit.store.contract import Store
    from serving.clock import Clock

HOPS_A_TURN = 10
"""How many times a message may be dead-lettered within one turn."""


class DeadLetterRouter(Protocol):
    """A virtual host, which knows the exchanges that dead letters go to."""

    def publish_dead_letter(self, queue: Queue, message: Message, reason: str) -> None: ...


class Services:
    """What all virtual hosts share.

    settings      the options of rabbitmq.conf, one attribute for each
    version       the version of RabbitMQ whose rules hold now
    clock         is read once a turn, into `now_ms`
    wall_step_ms  how far the wall clock has been set forward since the start, or back if negative.  `now_ms` ignores that
    random        chooses the names that the server makes
    store         the message log
    definitions   what is declared durable, or None if nothing survives a restart
    dead_letters  messages on their way from their queue to its dead-letter exchange
    to_forward    the held dead letters (at-least-once) of those queues that have new ones
    """

    def __init__(
        self,
        settings: RabbitSettings,
        *,
        clock: Clock,
        random: Random,
        store: Store,
        definitions: Definitions | None = None,
        alarms: Alarms | None = None,
    ) -> None:
        self.settings = settings
        self.version = DEFAULT_VERSION
        self.clock = clock
        self.random = random
        self.store = store
        self.definitions = definitions
        self.now_ms = self.started_ms = clock.now_ms()
        self.wall_step_ms = 0
        self.policies = Policies()
        self.operator_policies = Policies()  # made from the parameters of the component OPERATOR_POLICY
        self.parameters: dict[tuple[str, str, str], Any] = {}  # (component, virtual host, name) -> value
        self.queue_count = 0  # of all virtual hosts
        self.dead_letters: deque[tuple[DeadLetterRouter, Queue, Message, str]] = deque()
        self.to_forward: dict[HeldLetters, None] = {}  # a dict is a set with an order, so a simulated run replays
        self.timers = Timers()
        self.timers.work_left = TURN_WORK
        self.counts = Counts()
        self.large_headers = LargeHeaders()
        if alarms is None:  # not `or`: alarms are false as long as none is on
            alarms = Alarms(memory_limit=2**62, paging_ratio=0.5, disk_limit=0)
        self.alarms = alarms

    def remember(self, kind: str, key: tuple[str, ...], value: Mapping[str, Any]) -> None:
        """Store a declaration so that it survives a restart.  Do nothing if the broker keeps no files.

        Raises PreconditionFailed if the declaration cannot be stored.  So call this before changing anything in memory.
        """
        if self.definitions is not None:
            check_storable(kind, key, value)
            self.definitions.put(kind, key, dict(value))

    def forget(self, kind: str, key: tuple[str, ...]) -> None:
        """Remove a stored declaration."""
        if self.definitions is not None:
            self.definitions.drop(kind, key)

    def new_queue_number(self) -> int:
        """Return a number that no other queue has."""
        return self.store.new_queue()

    def make_name(self, prefix: str) -> str:
        """Return a new unique name, such as `amq.gen-JzTY20BRgKO-HjmUJj0wLg`."""
        suffix = urlsafe_b64encode(self.random.randbytes(16)).decode().rstrip("=")
        return f"{prefix}-{suffix}"

    def publish_dead_letters(self) -> None:
        """Publish the waiting dead letters to their dead-letter exchanges.

        A queue that drops a message is in the middle of an operation, and the dead letter may enter the same queue.  So
        dead letters wait until the turn ends, or until a client could notice the delay: it looks up a queue, or removes
        a route.

        If the next queue is full, the message is dead-lettered again.  A chain of hundreds of queues would block all
        clients, with a longer history at each step.  So after HOPS_A_TURN steps the rest waits for the next turn.  A
        crash between the two turns loses those messages.  RabbitMQ, too, may lose a dead letter on its way.
        Letters that are held for at-least-once are never lost in this way, because they are in the log while they wait.
        """
        letters = self.dead_letters
        for _ in range(HOPS_A_TURN):
            due = self.to_forward
            self.to_forward = {}
            for held in due:
                self.forward_letters(held)
            for _ in range(len(letters)):
                host, queue, message, reason = letters.popleft()
                host.publish_dead_letter(queue, message, reason)
            if not letters and not self.to_forward:
                return
        for held in self.to_forward:  # the timer makes sure that there is a next turn
            self.timers.at(self.now_ms, held, HeldLetters.forward_soon)

    def forward_letters(self, held: HeldLetters) -> None:
        """Let one queue forward its held letters.  In a replica, a failure ends the whole batch, as in all releases."""
        held.forward()
