"""The guarantees of Redis about crashes, checked by comparing the server's keys with the history of the clients.

    durability   An acknowledged write survives, and so does a value that a client has read.  A crash may lose only what
                 the settings allow (guarantee.py).  `History.must_stand` applies this rule.
    prefix       The keys of one connection hold the result of its first n commands, for some n (`Session`, model.py).
    atomicity    A transaction or a script survives completely or not at all.
    once         A value in a shared key was sent by a client, and is there only once (`Claim`).
    pops         A value is popped at most once, and does not come back (`Pool`).
    expiry       A key exists until its deadline and not after it, across restarts (`Lease`).

cache.py and streams.py check the guarantees about eviction, streams and functions.

Keys that belong together are read inside MULTI/EXEC.  The server may still find a command of a disconnected client in a
socket, and that command must not run between two reads.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import cast

from chaos import recording
from chaos.redis import stories
from chaos.redis.cache import Cache
from chaos.redis.model import Model, in_order, reads
from chaos.redis.stories import as_shown, as_typed, first_difference, first_wrong
from chaos.redis.streams import StreamHistory
from chaos.redis.wire import Client, Command, Reply
from chaos.timeline import Moment
from chaos.violations import NO_FAULT, with_story
from tooling.plurals import count_of

DATABASES = 3
CLOCKS_DIFFER_S = 0.05  # the server's wall clock against our monotonic one, plus rounding to milliseconds


@dataclass
class Unit:
    """One command, or the commands of one MULTI/EXEC.  A crash keeps all of a unit or none of it."""

    commands: tuple[Command, ...]
    expected: list[Reply]
    acknowledged_at: float | None = None
    refused: bool = False


@dataclass
class Session:
    """All that one client did on one connection, in keys of its own."""

    prefix: bytes
    database: int
    units: list[Unit] = field(default_factory=list)
    seen: list[Reply] | None = None  # what the last check read, when nothing may change any more
    field_expiry: bool = False  # the fields of its hash get deadlines
    seen_at: float = 0.0

    def difference(self, read: list[Reply], expected: list[Reply]) -> str:
        """Describe the first of its keys that does not hold what is expected."""
        return first_difference(reads(self.prefix, self.field_expiry), read, expected)

    def writes_behind(self, command: Command) -> list[Moment]:
        """Return the writes that a reply to `command` must reflect: the last to its key, and one that set its deadline."""
        keys = {word for word in command if word.startswith(self.prefix)}
        model = Model()
        last_write = None
        last_expire = None
        for unit in self.units:
            if unit.acknowledged_at is None:
                continue
            for write in unit.commands:
                model.apply(write)
                if keys.isdisjoint(write):
                    continue
                last_write = Moment(unit.acknowledged_at, f"redis acknowledges {as_typed([write])}")
                if write[0] == b"PEXPIREAT":
                    last_write = Moment(last_write.at, f"{last_write.text}, a time to live of decades")
                    last_expire = last_write
        if keys.isdisjoint(model.deadlines) or last_expire is last_write:
            last_expire = None
        return [moment for moment in (last_expire, last_write) if moment]

    def reading_after(self, units: list[Unit]) -> list[Reply]:
        """Return what its keys hold after these units."""
        model = Model()
        for unit in units:
            for command in unit.commands:
                model.apply(command)
        return model.reading(self.prefix, self.field_expiry)


@dataclass
class Claim:
    """A value sent to a shared key, with its writer and the time at which it was acknowledged."""

    value: bytes
    writer: int
    acknowledged_at: float | None = None


@dataclass
class Lease:
    """A key with a deadline.  The server has computed the deadline between `sent_at` and its reply."""

    claim: Claim
    seconds: float
    sent_at: float

    @property
    def key(self) -> bytes:
        return b"shared:lease:" + self.claim.value


@dataclass
class Pool:
    """A key to which some writers add values and from which others take them.  A value is there until it is taken.

    unknown  the number of pops that got no reply; each of them may have taken one value
    """

    key: bytes
    added: list[Claim] = field(default_factory=list)
    removed: list[Claim] = field(default_factory=list)
    unknown: int = 0


@dataclass
class History:
    """All that clients saw in one run.  An acknowledged write that is older than `window_s` survives a power failure."""

    window_s: float
    pin: bool  # whether what was read after a crash must stay; false if a power failure may still lose it
    now: Callable[[], float] = lambda: 0.0
    sessions: list[Session] = field(default_factory=list)
    pushed: list[Claim] = field(default_factory=list)  # into shared:list and shared:set, in one transaction
    jobs: list[Claim] = field(default_factory=list)
    taken: list[tuple[Claim, bytes]] = field(default_factory=list)  # a job, and the list it was moved to
    counts: list[Claim] = field(default_factory=list)
    counted: list[tuple[int, float]] = field(default_factory=list)  # what INCR answered, and when
    seen_counts: list[tuple[int, float]] = field(default_factory=list)  # what GET answered
    seen: list[tuple[bytes, float]] = field(default_factory=list)  # values that LRANGE showed
    leases: list[Lease] = field(default_factory=list)  # those whose end no check has seen yet
    bag: Pool = field(default_factory=lambda: Pool(b"shared:bag"))
    stack: Pool = field(default_factory=lambda: Pool(b"shared:stack"))
    cache: Cache = field(default_factory=Cache)
    power_failures: list[tuple[float, float]] = field(default_factory=list)  # (its time, when the last reply came)
    violations: list[str] = field(default_factory=list)
    lost: int = 0  # acknowledged and not found by the last check, whether or not that was allowed
    streams: StreamHistory = field(default_factory=StreamHistory)
    # Each pair of times says that a crash may have lost the writes between them.
    losses: list[tuple[float, float]] = field(default_factory=list)
    recovered_at: float = 0.0  # when the server answered again after the last fault

    @property
    def may_have_lost(self) -> bool:
        """Whether any crash so far was allowed to lose acknowledged writes."""
        return bool(self.power_failures or self.losses)

    def must_stand(self, acknowledged_at: float | None) -> bool:
        """Return whether a write that was acknowledged at this time must have survived every fault so far."""
        if acknowledged_at is None or any(since < acknowledged_at <= until for since, until in self.losses):
            return False
        return not self.window_s or not any(
            failed_at - self.window_s < acknowledged_at <= last_reply_at
            for failed_at, last_reply_at in self.power_failures
        )

    def forget_reads(self, since: float) -> None:
        """Excuse what reads have shown after the time `since`.  A server whose log fails shows writes that got no reply."""
        self.seen = [(value, at) for value, at in self.seen if at < since]
        self.seen_counts = [(count, at) for count, at in self.seen_counts if at < since]

    def report(self, text: str, kind: stories.Kind, found: str, write: str = "", at: float | None = None) -> None:
        """Note a violation with its story: what is `found` now, and which `write` was acknowledged `at` what time."""
        acknowledged = [] if at is None else [Moment(at, f"redis acknowledges {write}")]
        self._report_after(acknowledged, text, kind, found)

    def _report_after(self, earlier: Sequence[Moment], text: str, kind: stories.Kind, found: str) -> None:
        """Note that what is `found` now contradicts `earlier` facts.  A fault before those is not to blame."""
        is_after_all_faults = bool(earlier) and earlier[0].at > self.recovered_at
        set_up_by = NO_FAULT if is_after_all_faults else None
        self.violations.append(with_story(text, *kind, *earlier, Moment(self.now(), found), set_up_by=set_up_by))

    def report_wrong_reply(self, session: Session, unit: Unit, reply: list[Reply]) -> None:
        """Note a reply that the model has not predicted.  A session's keys are new, so no crash can have changed them."""
        text = f"{list(unit.commands)} answered {reply}, expected {unit.expected}"
        writes = session.writes_behind(first_wrong(unit.commands, reply, unit.expected))
        found = Moment(self.now(), first_difference(unit.commands, reply, unit.expected))
        self.violations.append(with_story(text, *stories.WRONG_REPLY, *writes, found, set_up_by=NO_FAULT))

    async def check(self, client: Client, nothing_in_flight: bool) -> None:
        """Read everything and compare.  `nothing_in_flight` is true after a crash, when no socket holds an old command.

        Raises OSError or EOFError if the connection is lost.
        """
        self.lost = 0
        for database in range(DATABASES):
            await client.call("SELECT", database)
            for session in self.sessions:
                if session.database == database:
                    self.check_session(session, await self._read(client, session), nothing_in_flight)
        await client.call("SELECT", 0)
        await self._check_shared(client)
        await self._check_leases(client)
        read_at = self.now() if nothing_in_flight and self.pin else None
        self.violations += await self.cache.check(client, self.must_stand, read_at)
        self.violations += await self.streams.check(client, self.must_stand)

    async def _read(self, client: Client, session: Session) -> list[Reply]:
        replies = await client.pipeline([(b"MULTI",), *reads(session.prefix, session.field_expiry), (b"EXEC",)])
        return in_order(cast(list[Reply], replies[-1]))

    def check_session(self, session: Session, read: list[Reply], nothing_in_flight: bool) -> None:
        """Check that `read` is the result of a prefix of the session's writes, which includes all that must survive."""
        if session.seen is not None:
            if read != session.seen:
                text = f"{session.prefix!r} read {read} after it had read {session.seen}"
                seen = Moment(session.seen_at, f"the keys {session.prefix.decode()}* are read back, and are right")
                self._report_after([seen], text, stories.CHANGED_KEY, session.difference(read, session.seen))
            return

        # Find the numbers of writes that explain the read.  If there is none, say what went wrong.
        units = [unit for unit in session.units if not unit.refused]
        minimum = max(
            (count for count, unit in enumerate(units, 1) if self.must_stand(unit.acknowledged_at)),
            default=0,
        )
        acknowledged = sum(unit.acknowledged_at is not None for unit in units)
        cuts = matching_cuts(units, session.prefix, read, minimum, session.field_expiry)
        if not cuts:
            earlier = matching_cuts(units, session.prefix, read, 0, session.field_expiry)
            found = f"only the first {earlier[-1]} are left" if earlier else f"no number of them explains {read}"
            sent = (
                f"{count_of(len(units), 'writes')} sent, {acknowledged} acknowledged, the first {minimum} must survive"
            )
            text = f"the client of the keys {session.prefix.decode()}*: {sent}; {found}"
            if earlier:
                missing = units[earlier[-1] :]
                first = missing[0]
                state = "that client's keys are as they were before this write"
                self.report(text, stories.LOST_WRITE, state, as_typed(first.commands), first.acknowledged_at)
                self._count_lost(missing)
            elif torn := _torn_transaction(session, units, read):
                unit, survivors = torn
                state = f"the keys show {as_typed(survivors)}, but not the rest of that transaction"
                self.report(text, stories.HALF_TRANSACTION, state, as_typed(unit.commands), unit.acknowledged_at)
            else:
                expected = session.reading_after(units[:minimum])
                wrong_read = first_wrong(reads(session.prefix, session.field_expiry), read, expected)
                writes = session.writes_behind(wrong_read)
                self._report_after(writes, text, stories.CHANGED_KEY, session.difference(read, expected))
            return
        self._count_lost(units[cuts[-1] :])
        if nothing_in_flight and self.pin:
            session.seen = read
            session.seen_at = self.now()

    def _count_lost(self, missing: list[Unit]) -> None:
        times = [unit.acknowledged_at for unit in missing if unit.acknowledged_at is not None]
        self.lost += len(times)
        recording.lost(times)

    async def _check_shared(self, client: Client) -> None:
        # Read all shared keys in one transaction.
        done_lists = cast(list[bytes], await client.call("KEYS", "shared:done:*"))
        lists = [
            b"shared:list",
            b"shared:queue",
            *sorted({done for _, done in self.taken} | set(done_lists)),
        ]
        other_reads = [(b"SMEMBERS", b"shared:set"), (b"GET", b"shared:counter"), (b"SMEMBERS", self.bag.key)]
        lists.append(self.stack.key)
        ranges = [(b"LRANGE", key, b"0", b"-1") for key in lists]
        replies = await client.pipeline([(b"MULTI",), *other_reads, *ranges, (b"EXEC",)])
        members, counter, in_bag, *ranges_read = cast(list[list[bytes]], replies[-1])
        held = dict(zip(lists, ranges_read, strict=True))

        # Check the list, the set and the two pools.
        self.check_claims("shared:list", self.pushed, held[b"shared:list"])
        self._check_values("shared:set", self.pushed, members)  # the same writes, which must not count as lost twice
        if set(members) != set(held[b"shared:list"]):
            text = "MULTI/EXEC was cut in two: shared:set and shared:list differ"
            half = min(set(members) ^ set(held[b"shared:list"]))
            key = "shared:set" if half in members else "shared:list"
            found = f"only {key} has {as_shown(half)}, although one MULTI/EXEC added it to shared:set and shared:list"
            self.report(text, stories.HALF_TRANSACTION, found)
        self._check_order(held[b"shared:list"])
        self.check_pool(self.bag, in_bag)
        self.check_pool(self.stack, held.pop(self.stack.key))
        lists.pop()
        gone = [value for value, at in self.seen if self.must_stand(at) and value not in set(members)]
        if gone:
            self.violations.append(f"{shown(gone)} was seen in shared:list and is gone")

        # Check that each job is in exactly one list.
        self.check_claims("the job queue", self.jobs, [job for key in lists[1:] for job in held[key]])
        for claim, done in self.taken:
            if self.must_stand(claim.acknowledged_at) and claim.value not in held[done]:
                text = f"job {claim.value!r} was moved to {done!r} and is not there"
                write = f"a BLMOVE of the job {as_shown(claim.value)} to {as_shown(done)}"
                self.report(text, stories.LOST_WRITE, "that list lacks the job", write, claim.acknowledged_at)
        self._check_counter(int(cast(bytes | None, counter) or b"0"))

    def _check_counter(self, value: int) -> None:
        """Check that the counter has each acknowledged INCR, and none twice."""
        minimum, minimum_at = max(((count, at) for count, at in self.counted if self.must_stand(at)), default=(0, None))
        self.lost += max(0, len(self.counted) - value)
        text = f"shared:counter is {value}; {minimum} was acknowledged, {len(self.counts)} were sent"
        found = f"GET shared:counter returns {value}"
        if value < minimum:
            self.report(text, stories.LOST_WRITE, found, f"INCR shared:counter, which returns {minimum}", minimum_at)
        elif value > len(self.counts):
            self.report(text, stories.APPLIED_TWICE, f"{found}, but only {len(self.counts)} INCRs were sent")
        shown_before = max((count for count, at in self.seen_counts if self.must_stand(at)), default=0)
        if value < shown_before:
            self.violations.append(f"shared:counter is {value}; {shown_before} was seen")
        numbers = [count for count, _ in self.counted]
        if not self.may_have_lost and len(numbers) != len(set(numbers)):
            self.violations.append("INCR gave the same number twice")

    def check_claims(self, key_name: str, claims: list[Claim], found: list[bytes]) -> None:
        """Check that the key named `key_name` holds each acknowledged value exactly once, and nothing that was not sent."""
        present = set(found)
        self.lost += sum(claim.acknowledged_at is not None and claim.value not in present for claim in claims)
        self._check_values(key_name, claims, found)

    def _check_values(self, key_name: str, claims: list[Claim], found: list[bytes]) -> None:
        present = set(found)
        lost = [claim for claim in claims if self.must_stand(claim.acknowledged_at) and claim.value not in present]
        invented = sorted(present - {claim.value for claim in claims})
        if lost:
            text = f"{key_name}: {count_of(len(lost), 'acknowledged values are')} missing, {_values_of(lost)}"
            write = f"adding the value {as_shown(lost[-1].value)} to {key_name}"
            self.report(text, stories.LOST_WRITE, f"{key_name} lacks that value", write, lost[-1].acknowledged_at)
        if invented:
            self.violations.append(
                f"{key_name}: {count_of(len(invented), 'values')} that nobody wrote, {shown(invented)}"
            )
        if len(found) != len(present):
            text = f"{key_name}: {count_of(len(found) - len(present), 'values appear')} twice"
            [(value, copies)] = Counter(found).most_common(1)
            self.report(
                text, stories.APPLIED_TWICE, f"{key_name} has {copies} copies of {as_shown(value)}, sent only once"
            )

    def check_pool(self, pool: Pool, found: list[bytes]) -> None:
        """Check that a value is taken at most once, and is there unless it was taken, perhaps without a reply."""
        present = set(found)
        taken = {claim.value for claim in pool.removed}
        back = [claim for claim in pool.removed if self.must_stand(claim.acknowledged_at) and claim.value in present]
        missing = [c for c in pool.added if c.acknowledged_at is not None and c.value not in present | taken]
        lost = [c for c in missing if self.must_stand(c.acknowledged_at)]
        self.lost += max(0, len(missing) - pool.unknown)
        name = pool.key.decode()
        wrong_pops: list[Moment] = []
        if back:
            text = f"{name}: {_values_of(back)} was taken and is there again"
            last = back[-1]
            write = f"a pop from {name}, which returns {as_shown(last.value)}"
            self.report(text, stories.POP_UNDONE, f"{name} has that value again", write, last.acknowledged_at)
            wrong_pops.append(Moment(last.acknowledged_at or 0.0, f"redis acknowledges {write}"))
        if len(lost) > pool.unknown:
            text = f"{name}: {_values_of(lost)} is missing, and {count_of(pool.unknown, 'takers')} got no reply"
            value = as_shown(lost[-1].value)
            added = Moment(lost[-1].acknowledged_at or 0.0, f"redis acknowledges adding the value {value} to {name}")
            state = f"{name} lacks {value}, which no pop has returned"
            if back:  # a replay that pops another value causes both violations
                state += f", and has {as_shown(back[-1].value)} again"
            self._report_after([added, *wrong_pops], text, stories.LOST_WRITE, state)
        if invented := sorted((present | taken) - {claim.value for claim in pool.added}):
            self.violations.append(
                f"{name}: {count_of(len(invented), 'values')} that nobody put there, {shown(invented)}"
            )
        if not self.may_have_lost and len(taken) < len(pool.removed):
            self.violations.append(f"{name}: a value was taken twice")

    async def _check_leases(self, client: Client) -> None:
        """Check that each key is there until its deadline and never after it, however often the server has restarted."""
        before = self.now()
        values = await client.pipeline([(b"GET", lease.key) for lease in self.leases])
        after = self.now()
        running = []
        for lease, value in zip(self.leases, values, strict=True):
            acknowledged_at = lease.claim.acknowledged_at
            write = f"a SET of {as_shown(lease.key)} with a time to live of {lease.seconds:.1f} s"
            if value not in (None, lease.claim.value):
                self.violations.append(f"{lease.key!r} is {value!r}")
            if acknowledged_at is None or before <= acknowledged_at + lease.seconds + CLOCKS_DIFFER_S:
                running.append(lease)
            elif value is not None:
                late = before - acknowledged_at - lease.seconds
                text = f"{lease.key!r} is there {late:.3f} s after its deadline"
                found = f"GET still finds the key, {late:.1f} s after its deadline"
                self.report(text, stories.EXPIRED_LATE, found, write, acknowledged_at)
            if (
                value is None
                and self.must_stand(acknowledged_at)
                and after < lease.sent_at + lease.seconds - CLOCKS_DIFFER_S
            ):
                text = f"{lease.key!r} is gone before its deadline"
                self.report(text, stories.EXPIRED_EARLY, "GET does not find the key", write, acknowledged_at)
        self.leases = running

    def _check_order(self, found: list[bytes]) -> None:
        """Check that each writer's values are in order.  A writer awaits its reply before it writes again."""
        last: dict[bytes, list[int]] = {}
        for value in found:
            writer, *serial = value.split(b"-")
            serial_numbers = [int(part) for part in serial]
            if last.get(writer, [0, 0]) >= serial_numbers:
                self.violations.append(f"shared:list holds {value!r} after a later value of the same writer")
            last[writer] = serial_numbers


def matching_cuts(units: list[Unit], prefix: bytes, read: list[Reply], minimum: int, field_expiry: bool) -> list[int]:
    """Return each n, from `minimum` up, for which the model answers `read` after the first n units."""
    model = Model()
    cuts = []
    for count, unit in enumerate([None, *units]):
        if unit:
            for command in unit.commands:
                model.apply(command)
        if count >= minimum and model.reading(prefix, field_expiry) == read:
            cuts.append(count)
    return cuts


def _torn_transaction(session: Session, units: list[Unit], read: list[Reply]) -> tuple[Unit, Sequence[Command]] | None:
    """Return the transaction within which the writes that explain `read` end, and its surviving commands, or None."""
    model = Model()
    for unit in units:
        for count, command in enumerate(unit.commands, 1):
            model.apply(command)
            if count < len(unit.commands) and model.reading(session.prefix, session.field_expiry) == read:
                return unit, unit.commands[:count]
    return None


def _values_of(claims: list[Claim]) -> str:
    return shown([claim.value for claim in claims])


def shown(values: list[bytes], limit: int = 5) -> str:
    text = ", ".join(repr(value) for value in values[:limit])
    return f"{text} and {len(values) - limit} more" if len(values) > limit else text
