"""Our broker of a story: sessions in this process, on a clock that moves only when the story says so.

Everything that follows from a method has happened when the turn ends, so there is nothing to wait for.
"""

from random import Random
from typing import Any

from minirabbit.broker import Broker
from minirabbit.connections.session import Session
from minirabbit.definitions.access import Permission, TopicPermission
from minirabbit.definitions.policies import Policy
from minirabbit.settings.options import OPTIONS
from minirabbit.store.no_log import NoLog
from serving.config import Given
from tests.golden.rabbit.client import Client, Link

MOMENT_MS = 5


class StoryClock:
    """Time that stands still between the steps."""

    def __init__(self) -> None:
        self.ms = 1_700_000_000_000

    def now_ms(self) -> int:
        return self.ms

    def now_us(self) -> int:
        return self.ms * 1000

    def monotonic_us(self) -> int:
        return self.ms * 1000

    def spent_us(self) -> int:
        return 0


class SessionLink:
    """A connection to a session without sockets between."""

    def __init__(self, world: OurWorld) -> None:
        self.world = world
        self.session = Session(world.broker, "127.0.0.1:50000 -> 127.0.0.1:5672", is_local=True)
        self.ended = False
        world.broker.sessions[self.session] = None
        self.session.begin()

    def send(self, data: bytes) -> None:
        if not self.ended:
            self.world.broker.begin_turn()
            self.session.receive(data)
            self.world.end_turn()

    def heard(self, timeout_s: float = 0.0) -> bytes:
        out = b""
        while pieces := self.session.take_output():
            out += b"".join(pieces)
            if self.session.throttled:
                self.session.resume_output()
        self.ended = self.ended or self.session.ended
        return out

    def close(self) -> None:
        broker = self.world.broker
        if self.session in broker.sessions:
            broker.begin_turn()
            del broker.sessions[self.session]
            self.session.lost()
            self.world.end_turn()
        self.ended = True


class OurWorld:
    """A new broker for each story.  `given` are its settings that differ from the defaults."""

    def __init__(self, *given: Given) -> None:
        self.given = given
        self.begin()

    def begin(self) -> str:
        self.clock = StoryClock()
        self.broker = Broker(OPTIONS.load(self.given), clock=self.clock, random=Random(1), store=NoLog())
        self.broker.recover()
        return "/"

    def connect(self) -> Link:
        return SessionLink(self)

    def end_turn(self) -> None:
        self.broker.end_turn()
        self.broker.to_flush.clear()

    def settle(self, clients: list[Client]) -> None:
        """A raised prefetch counts a moment after its answer; nothing else is on its way."""
        self.wait(MOMENT_MS)

    def wait(self, milliseconds: int) -> None:
        """Let the time pass, and stop at each timer on the way."""
        over = self.clock.ms + milliseconds
        timers = self.broker.timers
        while (due := timers.next_at) is not None and due <= over:
            self.clock.ms = max(self.clock.ms, due)
            self._run_timers()
        self.clock.ms = over
        self._run_timers()

    def _run_timers(self) -> None:
        self.broker.begin_turn()
        self.broker.timers.run_due(self.clock.ms)
        self.end_turn()

    def order(self, name: str, given: dict[str, Any]) -> None:
        self.broker.begin_turn()
        vhost = given["vhost"]
        if name == "policy":
            self.broker.put_policy(Policy(**given))
        elif name == "drop_policy":
            self.broker.delete_policy(vhost, given["name"])
        elif name == "user":
            self.broker.put_user(given["name"], given["password"])
        elif name == "permission":
            rights = [given.get(right, "") for right in ("configure", "write", "read")]
            self.broker.put_permission(given["user"], vhost, Permission(*rights))
        elif name == "topic_permission":
            permission = TopicPermission(given.get("write", ""), given.get("read", ""))
            self.broker.put_topic_permission(given["user"], vhost, given["exchange"], permission)
        else:
            raise AssertionError(f"no operator does {name}")
        self.end_turn()
