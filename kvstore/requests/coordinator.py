"""The coordinator of a client's request.  Any node coordinates a read.  A write is forwarded to an owner of its key.

    client ──▶ any node ── forward ──▶ an owner makes the version ── put ──▶ the other owners

To make a version is to give the write its dot in the key's vector clock (versions.py).  Only an owner does that, so a vector
has few actors.  If no owner can be reached, a sloppy quorum lets this node do it as a fallback.

A write that may have reached an owner is never passed to a second one.  It would get two dots, and the second could come back
after a client has replaced the first.  Source: Dynamo §4.5 and §5.

With `--sync always`, a node vouches only for durable copies, in a write and in a read.  Otherwise a DEL could find the
tombstone of another DEL and answer at once, and a power failure would bring the key back.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from serving.background import report
from serving.clock import Clock

from ..cluster.buckets import Quorum
from ..cluster.ring import Names, Preference, without
from ..encoding import decode
from ..errors import KvError, NoAnswer, StaleRing, Unavailable
from ..keys import PARTITION_SHIFT, position_of
from ..network.peer_link import Callback
from ..network.peers import Peers, Reply, result_of
from ..network.route import ignore
from ..replica import Change, Replica, as_change
from ..wire.peer import ANY_RING, FORWARD, GET, NUDGE, PUT
from .backlog import Backlog
from .operation import Operation
from .read import Read
from .write import Overwrite, Write

OPERATIONS_MAX = 50_000
"""The most reads and writes that a node coordinates at once.  It is Riak's max_concurrent_requests."""
PROMPT_S = 0.02
"""An owner is *prompt* if its replies take less than this time, and *awake* if it was heard within this time."""

ClientWrite = tuple[bytes, Change, Quorum, bool]
"""A write that has no version yet: its key, its change, its quorum, and whether the client wants the new copy."""

_as_quorum = partial(tuple.__new__, Quorum)  # `_as_quorum(fields)` is a faster `Quorum(*fields)`


class Coordinator:
    """The reads and writes of one node, and its replies to those of the others.

    backlog         the requests that wait for this node's fsync
    operations      the reads and writes that are under way, as a set that keeps its order
    """

    def __init__(self, peers: Peers, replica: Replica, clock: Clock, syncs_always: bool) -> None:
        self.peers = peers
        self.view = peers.view
        self.replica = replica
        self._clock = clock
        self.counts = peers.counts
        self.backlog = Backlog(replica.store)
        self.operations: dict[Operation[Any], None] = {}
        self._syncs_always = syncs_always
        if syncs_always:
            peers.serve_later(GET, self._on_durable_get)
            peers.serve_later(PUT, self._on_durable_put)
        else:
            peers.serve(GET, self._on_get)
            peers.serve(PUT, replica.merge)
        peers.serve_later(FORWARD, self._on_forward)

    def preference(self, key: bytes, quorum: Quorum) -> Preference:
        """Return the preference list of `key` under the current ring."""
        return self.view.preference(position_of(key) >> PARTITION_SHIFT, quorum.n)

    def when_written(self, callback: Callable[[], None], value_bytes: int = 0) -> None:
        """Call `callback` when a write may be acknowledged: at once, or after an fsync."""
        if self._syncs_always:
            self.backlog.when_durable(callback, value_bytes)
        else:
            callback()

    def when_readable(self, key: bytes, reply: Callable[..., None], *result: Any) -> None:
        """Call `reply` with `result`, which was read from our copy of `key`, as soon as that copy may be shown."""
        if self._syncs_always and not self.replica.store.is_durable(key):
            self.backlog.when_durable(partial(reply, *result), self.replica.size(key))
        else:
            reply(*result)

    def _check_backlog(self, key_to_read: bytes | None = None) -> None:
        """Raise Unavailable if the backlog is full, except for the read of a durable copy, which need not wait."""
        is_full = self.backlog.is_full(self.view.is_alone)
        if is_full and (key_to_read is None or not self.replica.store.is_durable(key_to_read)):
            raise Unavailable(f"{self.peers.name} waits for its disk")

    def get(self, key: bytes, quorum: Quorum, reply: Reply) -> None:
        """Read `key`.  `reply` gets its Versions or a KvError, perhaps before this returns."""

        def on_read(result: Any) -> None:
            """Decode the copy that the read has found, and give it or the error to the client."""
            if type(result) is bytes:
                result = decode(result)
                if len(result.siblings) > 1:
                    self.counts["node_gets_with_siblings"] += 1
            reply(result)

        self.counts["node_gets_total"] += 1
        if self.view.is_alone:
            self._read_alone(key, on_read)
        elif len(self.operations) >= OPERATIONS_MAX:
            reply(Unavailable(f"{self.peers.name} is overloaded"))
        else:
            Read(self, key, quorum, self.preference(key, quorum), on_read).begin()

    def _read_alone(self, key: bytes, reply: Reply) -> None:
        """Reply with our copy of `key`.  The only member of a cluster needs no votes."""
        try:
            self._check_backlog(key)
            copy = self.replica.read(key)
        except Unavailable as error:
            reply(error)
        else:
            self.when_readable(key, reply, copy)

    def put(self, key: bytes, change: Change, quorum: Quorum, wants_copy: bool, reply: Reply) -> None:
        """Write `key`.  `reply` gets a KvError, or bytes, which are the new encoded copy if `wants_copy` is set."""
        self.counts["node_puts_total"] += 1
        if not self.view.is_alone:
            write = (key, change, quorum, wants_copy)
            self._route_write(write, reply, (), "no owner of the key can be reached")
            return

        # The only member of a cluster needs no votes.
        try:
            self._check_backlog()
            copy, _ = self.replica.make_version(key, change, self._clock.now_us(), is_only_owner=True)
        except KvError as error:
            reply(error)
        else:
            self.when_written(partial(reply, copy), len(copy))

    async def delete_unread(self, key: bytes, quorum: Quorum, read_error: KvError) -> None:
        """Delete a key although its read has failed, if its only owner is up.  Raises KvError, which may be `read_error`.

        That owner may be unable to read its copy for good, and no other node could repair it.
        """
        if len(self.preference(key, quorum).owners) > 1:
            raise read_error
        tombstone = Change(None, context={}, overwrite=True)
        wants_copy = False
        await result_of(partial(self.put, key, tombstone, quorum._replace(sloppy=False), wants_copy))

    def tick(self) -> None:
        """Let each open read and write check its deadlines."""
        now = self.peers.now()
        for operation in list(self.operations):
            try:
                operation.tick(now)
            except Exception as error:
                report("the timeout of a request failed", error)

    # Choosing the node that makes the version

    def _route_write(self, write: ClientWrite, reply: Reply, tried: Names, refusal: str) -> None:
        """Find the node that makes the version: this one, another owner, or else this one as a fallback.

        tried      the nodes that have refused the write, and so have certainly made no version
        refusal    the error for the client if no node is left
        """
        key, change, quorum, _ = write
        me = self.peers.name
        preference = self.preference(key, quorum)
        on_reply = partial(self._on_forwarded, write, reply, tried, self.view.version)
        owners = preference.owners
        if tried or self.peers.down:
            owners = without(owners, (*tried, *self.peers.down))

        if me in owners:
            self._make(key, change, quorum, preference, partial(on_reply, me))
        elif owners:
            self._forward(owners, write, on_reply)
        elif quorum.sloppy and me in self.view.ring.after and me not in tried:
            # Reads ask the fallbacks in the ring's order, so the write must keep that order too.
            # If this node is not among the first ones, its own copy is one more hint.
            self._nudge_fallbacks(preference.fallbacks)
            self._make(key, change, quorum, preference, reply)
        else:
            self.counts["quorum_failures"] += 1
            reply(Unavailable(refusal))

    def _on_forwarded(
        self, write: ClientWrite, reply: Reply, tried: Names, version: int, name: str, result: Any
    ) -> None:
        """Give the client the reply of the node `name`, or try another node if that one has certainly written nothing."""
        if type(result) is bytes:
            reply(result)
        elif isinstance(result, Unavailable):
            has_new_ring = isinstance(result, StaleRing) and self.view.version > version
            if not has_new_ring:  # under a new ring, the same node may accept the write
                tried = (*tried, name)
            self._route_write(write, reply, tried, str(result))
        elif isinstance(result, NoAnswer):
            reply(NoAnswer(f"{result}; the write may still appear"))
        else:
            reply(result)

    def _forward(self, owners: Names, write: ClientWrite, on_reply: Callback) -> None:
        """Pass a write to one of `owners`.  It cannot be taken back, so that owner must be awake, and should be prompt."""
        self.counts["coord_redirs_total"] += 1
        has_prompt_owner = False
        slow_but_awake = None
        for name in owners:
            route = self.peers.route(name)
            if route.answers_within(PROMPT_S):
                if route.was_heard_within(PROMPT_S):
                    route.request(FORWARD.name, self.view.version, write, on_reply)
                    return
                has_prompt_owner = True
            elif slow_but_awake is None and route.was_heard_within(PROMPT_S):
                slow_but_awake = route

        # If no owner is prompt, as in an overloaded cluster, a nudge would only add a slow round trip.
        if slow_but_awake is not None and not has_prompt_owner:
            slow_but_awake.request(FORWARD.name, self.view.version, write, on_reply)
        else:
            self._forward_to_first_responder(owners, write, on_reply)

    def _forward_to_first_responder(self, owners: Names, write: ClientWrite, on_reply: Callback) -> None:
        """Send all `owners` a `nudge`, which is an empty request, and pass the write to the first that answers.

        A write that was sent to a frozen owner could only time out, because it must not go to a second one.  A nudge
        can go to all, and costs one round trip.  A busy node has just heard from an owner, and needs none.
        """
        peers = self.peers
        version = self.view.version
        silent = set(owners)

        def on_sign_of_life(name: str, result: Any) -> None:
            """Forward the write if `name` is the first to answer its nudge.  Fail it if no owner has answered."""
            if name not in silent:  # another owner has got the write
                return
            silent.remove(name)
            if not isinstance(result, KvError):
                silent.clear()
                peers.call(name, FORWARD, version, write, on_reply)
            elif not silent:
                on_reply(name, Unavailable(f"{result}; nothing was written"))

        for name in owners:
            peers.call(name, NUDGE, ANY_RING, (), on_sign_of_life)

    def _nudge_fallbacks(self, fallbacks: Names) -> None:
        """Send a nudge to the fallbacks before this node, so that all silent ones are found to be slow at the same time.

        If this node is isolated, a write must pass them all.  To wait for one after the other could outlast its timeout.
        """
        for name in fallbacks:
            if name == self.peers.name:
                return
            if not self.peers.route(name).is_waiting:
                self.peers.call(name, NUDGE, ANY_RING, (), ignore)

    def _make(self, key: bytes, change: Change, quorum: Quorum, preference: Preference, reply: Reply) -> None:
        """Coordinate a client's write on this node."""
        kind = Overwrite if change.overwrite else Write
        self.begin_write(kind(self, key, quorum, preference, reply), change)

    def begin_write(self, write: Write, change: Change) -> None:
        """Make the version on this node, and let `write` replicate it.  A write that cannot reach its quorum is refused."""
        preference = write.preference
        try:
            if len(self.operations) >= OPERATIONS_MAX:
                raise Unavailable(f"{self.peers.name} is overloaded")
            self._check_backlog()
            down = self.peers.down
            if down and not down.isdisjoint(preference.owners):
                owners_up = len(without(preference.owners, down))
                fallbacks_up = len(without(write.tally.unused_fallbacks, down))
                possible_votes = (owners_up + fallbacks_up, owners_up)
                if not write.tally.is_met(possible_votes):
                    raise Unavailable(f"{write.unsatisfied_text('W', possible_votes)}; nothing was written")
            is_only_owner = preference.owners == (self.peers.name,)
            copy, made_from = self.replica.make_version(write.key, change, self._clock.now_us(), is_only_owner)
        except KvError as error:
            write.respond(error)
        else:
            write.begin(change, copy, made_from, is_stored_here=True)

    # The requests of other coordinators

    def _on_get(self, key: bytes, known_digest: int) -> tuple[bytes | None, bool]:
        """Return our copy of `key`, or None if the coordinator has the same, and whether this node is being refilled."""
        if self.view.refilling and key in self.replica.store.withheld:
            raise Unavailable(f"{self.peers.name} has lost records, and withholds its copy")
        is_known = known_digest and known_digest == self.replica.digest(key)
        copy = None if is_known else self.replica.read(key)
        return copy, self.view.refilling

    def _on_durable_get(self, reply: Reply, key: bytes, known_digest: int) -> None:
        """Reply as `_on_get` does, but only when our copy is durable."""
        self._check_backlog(key)
        self.when_readable(key, reply, self._on_get(key, known_digest))

    def _on_durable_put(self, reply: Reply, key: bytes, copy: bytes, made_from: int) -> None:
        """Merge a coordinator's copy into ours, and reply after the fsync."""
        self._check_backlog()
        hiding = self.replica.merge(key, copy, made_from)
        self.when_written(partial(reply, hiding), len(copy))

    def _on_forward(self, reply: Reply, key: bytes, change: Any, quorum_fields: Any, wants_copy: bool) -> None:
        """Coordinate a write that another node has forwarded, because this node owns its key."""

        def on_written(result: Any) -> None:
            """Tell the forwarding node the outcome.  The new copy is sent only if the client wants it."""
            reply(result if wants_copy or isinstance(result, KvError) else b"")

        quorum = _as_quorum(quorum_fields)
        self._make(key, as_change(change), quorum, self.preference(key, quorum), on_written)
