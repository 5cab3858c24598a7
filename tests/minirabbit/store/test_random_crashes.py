"""After any crash, all durable batches are there, and each turn is there completely or not at all."""

import asyncio
from random import Random

import pytest

from minirabbit.store.housekeeping import Housekeeping
from minirabbit.store.log_end import LogEnd
from minirabbit.store.segment import Segment
from simulation.disk import DiskOptions
from simulation.world import HostFailure, World
from tests.minirabbit.store.crash_model import Life, Model

LIVES = 6
SLOW = DiskOptions(fsync_s=(0.3, 1.5))
BAD = DiskOptions(append_error=0.02, fsync_error=0.01, capacity=150_000)


@pytest.fixture(autouse=True)
def purges_count_as_large(monkeypatch):
    monkeypatch.setattr("minirabbit.store.message_log.MANY", 2)


def run_and_crash(seed: int, options: DiskOptions | None = None, turns: int = 80) -> Model:
    """Some lives of a process on one disk, each ended by a kill, a power failure or a clean stop."""
    world = World(seed, disk=options)
    random = world.random("work")
    model = Model()
    power_failed = [False]

    async def process(host):
        try:
            life = Life(model, random, host.disk, asyncio.get_running_loop())
            life.start(power_failed[0])
        except OSError:  # a bad disk: the next start tries again
            model.ended_cleanly = None
            return
        if len(model.queues) < 2:
            life.declare()
            life.declare()
        for _ in range(random.randint(1, turns)):
            life.turn()
            if random.random() < 0.4:
                await asyncio.sleep(random.choice((0.0, 0.001, 0.02, 0.5)))
            if life.broken:
                power_failed[0] = random.random() < 0.5
                return
        if random.random() < 0.3:
            refused = life.log.refusing
            life.log.close()
            model.ended_cleanly = None if refused or life.broken or options else True
            model.written = len(model.pictures) - 1 if not refused and not life.broken else model.written
            power_failed[0] = random.random() < 0.5
            return
        power_failed[0] = random.random() < 0.7
        if random.random() < 0.7:  # in the middle of something
            end = world.power_loss if power_failed[0] else world.kill
            host.disk.strike_before(random.randint(1, 30), lambda: end("host"))
            while not life.broken:
                life.turn()
                await asyncio.sleep(random.choice((0.0, 0.01, 0.5)))

    async def scenario(world):
        for _ in range(LIVES):
            world.start("host", process)
            while world.hosts["host"].running:  # noqa: ASYNC110 (virtual time, and nothing tells of a kill)
                await asyncio.sleep(0.1)
            if world.errors:
                return
            if power_failed[0]:
                world.power_loss("host")
            model.durable = model.durable if power_failed[0] else 0

    world.run(scenario)
    return model


@pytest.mark.heavy
@pytest.mark.parametrize("disk", [None, SLOW, BAD], ids=["any disk", "slow disk", "bad disk"])
def test_a_log_keeps_its_guarantees(disk):
    for seed in range(12):
        run_and_crash(seed, disk)


@pytest.mark.parametrize("ends", ["power_loss", "kill"])
def test_the_log_survives_a_crash_before_any_write_or_fsync(ends):
    """Repeat a few turns, and end them before the first change of the disk, the third, and so on."""
    for change in range(1, 40, 2):
        world = World(change)
        model = Model()

        async def process(host, world=world, model=model, change=change):
            random = Random(7)
            life = Life(model, random, host.disk, asyncio.get_running_loop(), segment_bytes=600)
            life.start(power_failed=ends == "power_loss")
            if host.lives == 2:
                return
            host.disk.strike_before(change, lambda: getattr(world, ends)("host"))
            life.declare()
            life.declare()
            while True:
                life.turn()
                await asyncio.sleep(0.01)

        async def scenario(world, process=process):
            for _ in range(2):
                world.start("host", process)
                while world.hosts["host"].running:  # noqa: ASYNC110 — nobody would set an event
                    await asyncio.sleep(0.1)

        world.run(scenario)


def confirm_what_is_only_written(monkeypatch):
    def mark(self, batch):
        self.durable_batch = batch
        self._on_durable(batch)

    monkeypatch.setattr(LogEnd, "mark", mark)


def forget_that_notes_are_about_older_segments(monkeypatch):
    monkeypatch.setattr(Segment, "about", property(lambda self: set(), lambda self, value: None))


def forget_messages_before_their_settling_is_durable(monkeypatch):
    monkeypatch.setattr(Housekeeping, "_may_delete", lambda self, segment: True)


def free_a_body_while_a_dead_letter_needs_it(monkeypatch):
    monkeypatch.setattr(Segment, "pin", lambda self, body, count=1: None)
    monkeypatch.setattr(Segment, "release", lambda self, body: None)


@pytest.mark.parametrize(
    "break_it",
    [
        confirm_what_is_only_written,
        forget_that_notes_are_about_older_segments,
        forget_messages_before_their_settling_is_durable,
        free_a_body_while_a_dead_letter_needs_it,
    ],
)
def test_a_log_that_breaks_a_guarantee_is_caught(break_it, monkeypatch):
    """On a slow disk much is written and not durable yet, so a fault shows after a few seeds."""
    break_it(monkeypatch)
    with pytest.raises(HostFailure, match=r"AssertionError|LookupError|CorruptLog"):
        for seed in range(40):
            run_and_crash(seed, SLOW)
