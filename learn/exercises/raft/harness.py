"""Raft servers and their clients, for the scenes of this folder.

The servers are the real `raft.node.Node`.  Raft's mistakes need rare coincidences, so nothing is left to chance here: a
scene decides who times out, which links work, and after which message a server dies.

A client writes a word, and is told "done" when its server has applied that entry.  A reader gets all applied words.
"""

from collections import deque
from collections.abc import Callable
from itertools import product

from chaos.frame import Violated
from raft.membership import Membership
from raft.messages import EntryKind, Message, SavedState
from raft.node import Node
from raft.ready import Role, Settings
from simulation.world import World

from ..exercise import Story

MESSAGES_MAX = 2000  # in one step of a scene; a right rule needs fewer than a hundred


class Harness:
    """A cluster whose servers have the numbers from 1 on.

    done   the words for which a client was told "done"
    """

    def __init__(self, world: World, story: Story, servers: int = 3, settings: Settings | None = None) -> None:
        ids = range(1, servers + 1)
        saved = SavedState.bootstrap(Membership.of(*ids))
        self.nodes = {id: Node(id, saved, settings or Settings(), world.random(f"server {id}")) for id in ids}
        self.done: list[str] = []
        self._story = story
        self._links = set(product(ids, ids))
        self._under_way: deque[Message] = deque()
        self._applied: dict[int, list[str]] = {id: [] for id in ids}
        self._waiting: set[tuple[int, str]] = set()  # the server of each client that waits, and its word
        self._answered_reads = 0

    # The network

    def connect(self, *groups: set[int]) -> None:
        """Let only the servers within each group reach each other.  The messages that are under way are lost."""
        self._work()
        self._links = {link for group in groups for link in product(group, group)}
        self._under_way.clear()

    def deliver(self, until: Callable[[], bool] = lambda: False) -> None:
        """Deliver messages in the order of their sending, until `until()` is true or none is left."""
        for _ in range(MESSAGES_MAX):
            self._work()
            if until() or not self._under_way:
                return
            message = self._under_way.popleft()
            if (message.sender, message.to) in self._links:
                self.nodes[message.to].step(message)
                if until():  # before the receiver acts, so a new leader's first message can carry a client's write
                    return
        raise RuntimeError("the servers send messages without end")

    def _work(self) -> None:
        """Do what the servers ask for: save (which takes no time here), send, apply, and answer their clients."""
        while node := next((each for each in self.nodes.values() if each.has_ready()), None):
            ready = node.ready()
            self._under_way += [*ready.messages_at_once, *ready.messages]
            words = [entry.data.decode() for entry in ready.committed if entry.kind is EntryKind.COMMAND]
            self._applied[node.id] += words
            if done := [word for word in words if (node.id, word) in self._waiting]:
                self.done += done
                self._story.say(f'S{node.id} commits {", ".join(done)}, and answers "done".')
            self._answered_reads += len(ready.reads)
            node.advance(ready)

    # Elections

    def leads(self, id: int) -> bool:
        """Return whether a server thinks that it is the leader."""
        return self.nodes[id].role is Role.LEADER

    def campaign(self, id: int) -> bool:
        """Let a server time out, and return whether it wins.  If so, its first entry is not sent yet."""
        for _ in range(2):  # the first attempt may only teach it the present term
            for other, node in self.nodes.items():
                if (id, other) in self._links:
                    node.become_follower(leader=None)  # none of them has heard from a leader for a long time
            self.nodes[id].campaign()
            self.deliver(until=lambda: self.leads(id))
            if self.leads(id):
                return True
        return False

    def elect(self, *candidates: int) -> int:
        """Let these servers time out in turn, and return the first that wins.  Raises Violated if none does."""
        for id in candidates:
            log = self.nodes[id].log
            ends = (
                f"whose log ends at index {log.last_index} in term {log.last_term}"
                if log.last_index
                else "with an empty log"
            )
            has_won = self.campaign(id)
            outcome = f"wins term {self.nodes[id].term}" if has_won else "gets too few"
            self._story.say(f"S{id}, {ends}, asks for votes and {outcome}.")
            if has_won:
                return id
        raise Violated("A client finds no leader, although a majority of the servers reach each other.")

    def begin(self) -> None:
        """Let S1 win the first term, and let all servers get its first entry."""
        self._story.turning_point(f"{len(self.nodes)} servers start.")
        self.elect(1)
        self.deliver()

    # Clients

    def write(self, id: int, *words: str) -> None:
        """Send words to a leader.  The messages stop as soon as all are done, so no follower hears of that commit."""
        self._story.say(f"{'A client sends' if len(words) == 1 else 'Clients send'} {', '.join(words)} to S{id}.")
        for word in words:
            self._waiting.add((id, word))
            self.nodes[id].propose(word.encode())
        self.deliver(until=lambda: all(word in self.done for word in words))

    def must_write(self, id: int, word: str, although: str) -> None:
        """Write a word.  Raises Violated if its client is not told "done"."""
        self.write(id, word)
        if word not in self.done:
            raise Violated(f"A client waits for ever for its write of {word}, although {although}.")

    def read(self, id: int) -> None:
        """Read all words from a leader.  Raises Violated if it does not answer, or lacks a word that was done."""
        self._story.say(f"A client reads from S{id}.")
        answered = self._answered_reads
        self.nodes[id].read_index(b"%d" % answered)
        self.deliver()
        if self._answered_reads == answered:
            raise Violated("A client waits for ever for its read, although the leader reaches a majority.")
        if lost := [word for word in self.done if word not in self._applied[id]]:
            found = ", ".join(self._applied[id]) or "nothing"
            raise Violated(
                f'A client was told "done" for {lost[0]}, but {lost[0]} is lost: a later read finds {found}.'
            )
