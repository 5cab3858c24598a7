"""Disaster recovery after a lost majority: converts the folder of one member into a folder for a single node.

    raft/      its snapshot, then all its entries ──▶ definitions, quorum queues, waiting dead letters ──┐
    classic/   this member's classic queues, and dead letters in transit ────────────────────────────────┴──▶ the new folder

The last entries are applied although they may not be committed.  A follower hears of a commit after the publisher has
its confirm, so leaving them out would lose confirmed messages.

Nothing expires here.  A message keeps its deadline, and the single node acts on it when it starts.
"""

import asyncio
import json
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing
from itertools import chain
from math import inf
from random import Random
from typing import Any, NamedTuple

from durable.disk import Disk
from durable.journal import CorruptJournal
from minirabbit.cluster.broker import ClusterBroker
from minirabbit.cluster.folder import MemberFile
from minirabbit.cluster.letter_intake import CHECKPOINT
from minirabbit.cluster.member import Member
from minirabbit.cluster.proxies import LOG, QueueProxy
from minirabbit.message import Message
from minirabbit.queues.entry import Entry
from minirabbit.queues.held_letters import HELD
from minirabbit.routing.exchanges import PREDECLARED
from minirabbit.settings.options import OPTIONS
from minirabbit.settings.typed_settings import RabbitSettings
from minirabbit.starting import MEMBER_FILE, CannotStart
from minirabbit.store.data_folder import CorruptFolder, DataFolder
from minirabbit.store.definitions import DEPTH_MAX, Definitions
from minirabbit.store.errors import CorruptLog
from minirabbit.wire.properties import properties_of
from minirabbit.wire.types import decode_table
from raft.frames import UnknownEntry
from raft.messages import EntryKind
from raft.storage import Store, Unreadable
from serving.clock import Clock
from serving.config import Given, SettingError

BATCH_BYTES = 1 << 20
READ_MESSAGES = 512


class CannotRescue(Exception):
    """The folder cannot be read, or the new one cannot be written.  The text says why."""


class Rescued(NamedTuple):
    """The number of messages by virtual host and queue, and one sentence for each thing that is or may be missing."""

    messages: dict[tuple[str, str], int]
    missing: list[str]


class _Row(NamedTuple):
    """A message as the message log holds it for one queue."""

    message: Message
    expires_at_ms: int
    priority: int
    deliveries: int


async def rescue(
    disk: Disk, copy: str, target: str, *, clock: Clock, random: Random, accept_data_loss: bool = False
) -> Rescued:
    """Write all that a member's folder holds into the new folder `target`.  Raises CannotRescue.

    copy              a copy of the member's folder, because opening a log changes its files
    accept_data_loss  if the classic queues are corrupt, take what is left of them
    """
    failures: list[OSError | None] = []

    def opened(path: str, salvages: bool = False) -> DataFolder:
        later = asyncio.get_running_loop().call_later
        folder = DataFolder(disk, path, later=later, on_broken=failures.append, accept_data_loss=salvages)
        stack.callback(folder.lock.close)
        return folder

    try:
        with ExitStack() as stack:
            # Read the member's folder.
            settings = _settings_of(disk, copy)
            classic = opened(f"{copy}/classic", accept_data_loss)
            survivor = _Survivor(disk, settings, classic, clock, random)
            stack.callback(survivor.classic.close)
            survivor.replay()

            # Write the new one.
            new = opened(target)
            new.log.recover([])
            stack.callback(lambda: failures.append(new.close()))
            new.pair(random)
            queues = [each for each in survivor.member.replica.proxies.values() if each.durable]
            messages = {}
            for queue in queues:
                messages[queue.host.name, queue.name] = await _write_queue(queue, survivor.rows(queue), new)
            _write_other_definitions(survivor.member.broker, new.definitions)
        for failure in failures:
            if failure is not None:
                raise failure
    except (OSError, CannotStart, CorruptJournal, Unreadable, UnknownEntry, CorruptFolder, CorruptLog) as error:
        raise CannotRescue(str(error)) from error
    return Rescued(messages, list(survivor.missing()))


# -- reading the member's folder ------------------------------------------------------------------------------------------


def _settings_of(disk: Disk, folder: str) -> Any:
    """Return settings with which a member accepts this folder.  Their addresses are never used.  Raises CannotRescue."""
    try:
        saved = json.loads(disk.read(f"{folder}/{MEMBER_FILE}"))
        cluster = ",".join(f"{name}=127.0.0.1:{port}" for port, name in enumerate(saved["members"], start=1))
        given = {"dir": folder, "node-name": str(saved["name"]), "cluster": cluster}
        return OPTIONS.load(Given(name, [value], MEMBER_FILE) for name, value in given.items())
    except ValueError, KeyError, TypeError, SettingError:
        raise CannotRescue(f"{MEMBER_FILE} is damaged") from None


class _Survivor:
    """A member that never joins: it only applies its own log."""

    def __init__(self, disk: Disk, settings: RabbitSettings, classic: DataFolder, clock: Clock, random: Random) -> None:
        self.classic = classic
        self._file = MemberFile(disk, settings)
        with closing(self._file.lock), closing(Store(disk, f"{settings.dir}/raft")) as store:
            self._saved = store.group(0).take()
        self.member = Member(
            ClusterBroker(settings, clock=clock, random=random, store=classic.log), classic.definitions
        )

        # The records of home.py and transit.py say whose messages the message log holds under each "number": those of
        # a classic "queue", or dead letters on their way to a "target".  Both are numbers of queues in the cluster.
        self._records: list[Any] = [
            (key, value) for kind, key, value in classic.definitions.everything() if kind == "queue"
        ]
        self._held = classic.log.recover([value["number"] for _, value in self._records])
        self._at_home = {value["queue"]: value["number"] for _, value in self._records if "queue" in value}
        self._in_transit = {value["target"]: value["number"] for _, value in self._records if "target" in value}
        for _, value in self._records:
            if CHECKPOINT in value:
                self.member.intake.recover(value["number"], self._held[value["number"]])
        self._unacked: dict[int, list[Entry]] = defaultdict(list)
        self._uncertain = 0  # how many entries were applied that may not be committed

    def replay(self) -> None:
        """Bring the replica to the end of the log.  Raises CannotRescue."""
        saved = self._saved
        replica = self.member.replica
        committed = max(saved.hard_state.commit, self._file.stopped_at)
        self.member.replayed = committed
        if saved.snapshot.index:
            replica.restore(saved.snapshot.data)
        for entry in saved.entries:
            if entry.kind is EntryKind.COMMAND and entry.index > saved.snapshot.index:
                replica.apply(entry.index, entry.data)
                if entry.index > committed:
                    self._uncertain += 1
        if not replica.cluster_id:
            raise CannotRescue("its Raft log is empty.  Take the folder of another member")
        if any(value["cluster"] != replica.cluster_id for _, value in self._records):
            raise CannotRescue("its parts belong to different clusters")

        # The member may have deleted classic queues that the log still has (home.py).
        for kind, key, _ in list(self.classic.definitions.everything()):
            if kind == "deleted":
                (number,) = key
                replica.drop_queue(int(number))

        # The deliveries that were not acknowledged go back to their queues.
        for incarnation in replica.machine.incarnations.values():
            for channel in incarnation.clients.channels.values():
                for delivery in channel.unacked.values():
                    delivery.delivery_count += 1
                    self._unacked[delivery.queue.number].append(delivery)

    def rows(self, proxy: QueueProxy) -> Iterator[_Row]:
        """Yield the messages of a queue in their order, and then the dead letters that were on their way to it."""
        if (queue := self.member.replica.queues.get(proxy.number)) is not None:
            ready = [queue.take() for _ in range(queue.ready_count)]  # in the order that their priorities give them
            yield from self._quorum_entries(chain(self._unacked[queue.number], ready), priority=0)
            if queue.held_letters is not None:
                yield from self._quorum_entries(queue.held_letters.in_memory(), HELD)
        yield from self._stored_entries(self._at_home.get(proxy.number))
        for letter in chain(self._letters_for(proxy.number), self._waiting_letters_for(proxy)):
            properties = properties_of(letter.header)
            expires_at_ms = proxy.rules.expiry_of(properties, self.member.broker.now_ms)
            yield _Row(letter, expires_at_ms, min(properties.priority, proxy.max_priority), deliveries=0)

    def _quorum_entries(self, entries: Iterable[Entry], priority: int) -> Iterator[_Row]:
        """Yield the entries of a quorum queue.  Those that were delivered have a place, and come first."""
        for entry in sorted(entries, key=lambda entry: entry.position or inf):
            expires_at_ms = entry.expires_at_ms
            if expires_at_ms:
                expires_at_ms -= self.member.replica.ahead_ms  # from the log's time to the wall clock's
            yield _Row(entry.message, expires_at_ms, priority, entry.delivery_count)

    def _stored_entries(self, queue: int | None) -> Iterator[_Row]:
        """Yield what the message log holds for the queue with this number."""
        if queue is None:
            return
        log = self.classic.log
        for priority, numbers in self._held[queue].numbers.items():
            done = 0
            while done < len(numbers):
                for message, expires_at_ms, deliveries in log.read(numbers[done : done + READ_MESSAGES], queue):
                    if message.number < log.doubtful_below:  # it may have been delivered without a note
                        deliveries = max(deliveries, 1)
                    yield _Row(message, expires_at_ms, priority, deliveries)
                    done += 1

    def _letters_for(self, target: int) -> Iterator[Message]:
        """Yield the dead letters that were in transit, and then those that the last entries have made."""
        yield from (row.message for row in self._stored_entries(self._in_transit.get(target)))
        line = self.member.transit.lines.get(target)
        if line is not None:
            while (entry := line.get(no_ack=True)) is not None:
                yield entry.message

    def _waiting_letters_for(self, target: QueueProxy) -> Iterator[Message]:
        """Yield the dead letters that wait in the replicated state, except those that this folder has taken."""
        member = self.member
        taken_up_to = member.intake.checkpoint if target.home == member.id else 0
        for entry in member.replica.letters.by_target.get(target, ()):
            if entry.position > taken_up_to:
                yield entry.message

    def missing(self) -> Iterator[str]:
        """Yield a sentence for each thing that the folder does not have, or cannot vouch for."""
        member = self.member
        proxies = self.member.replica.proxies
        for each in proxies.values():
            if each.durable and each.home != LOG and each.number not in self._at_home:
                why = "are not in this folder" if each.home == member.id else f"are only on {member.names[each.home]}"
                yield f"The messages of the classic queue {each.name!r} in vhost {each.host.name!r} {why}."
        for (vhost, name), value in self._records:
            if "queue" in value and value["queue"] not in proxies:
                yield f"The classic queue {name!r} in vhost {vhost!r} is left out, because the Raft log does not have it."
        if self.classic.may_have_lost_users and self._at_home:
            yield f"The classic queues of {member.name} were damaged, and may lack messages."
        if not self._file.may_vote:
            yield f"{member.name} had lost its log and had not caught up, so any part of the data may be missing."
        if self._uncertain:
            yield (
                f"Entries at the end of the log that may not be committed: {self._uncertain}.  They were applied, so "
                "publishes, acknowledgements and deletions may count that no client saw confirmed."
            )
        yield (
            f"All that the cluster did after entry {member.replica.applied} is missing, if {member.name} was behind.  "
            "Then confirmed messages are lost, and acknowledged messages and deleted users come back."
        )
        yield "Transient queues, exchanges and messages are left out, as after a restart of a single node."


# -- writing the new one --------------------------------------------------------------------------------------------------


async def _write_queue(queue: QueueProxy, rows: Iterable[_Row], folder: DataFolder) -> int:
    """Store a queue with its messages, and return how many there are.  Raises OSError."""
    log = folder.log
    count = 0
    size_bytes = 0
    number = log.new_queue()
    record = {"auto_delete": queue.auto_delete, "arguments": queue.arguments, "number": number}
    folder.definitions.put("queue", (queue.host.name, queue.name), record)
    for old, expires_at_ms, priority, deliveries in rows:
        message = Message(old.address, old.header, old.body, persistent=True)  # without its numbers in the old log
        log.keep(message, number, expires_at_ms, priority)
        if deliveries:
            log.note_delivery(message.number, number, deliveries)
        count += 1
        size_bytes += message.size
        if size_bytes >= BATCH_BYTES:
            size_bytes = 0
            await _end_batch(folder)
    await _end_batch(folder)
    return count


async def _end_batch(folder: DataFolder) -> None:
    folder.log.flush_or_raise()
    await asyncio.sleep(0)  # the log prepares its next segment in the background


def _write_other_definitions(broker: ClusterBroker, definitions: Definitions) -> None:
    """Store all durable definitions but the queues, in the records that virtual_host.py writes."""
    for (kind, *key), value in broker.records.items():
        definitions.put(kind, tuple(key), {**decode_table(value, DEPTH_MAX)})
    for host in broker.virtual_hosts.values():
        for exchange in host.routing.exchanges.values():
            if exchange.durable and exchange.name not in PREDECLARED:
                record = {name: getattr(exchange, name) for name in ("kind", "auto_delete", "internal", "arguments")}
                definitions.put("exchange", (host.name, exchange.name), record)
        for binding in host.routing.bindings():
            if binding.source.name and binding.source.durable and binding.destination.durable:
                definitions.put("binding", host._binding_key(binding), {"arguments": dict(binding.arguments)})
