"""A start finds all that was confirmed, or refuses.  No crash makes it refuse, and a flag starts with what is left."""

import asyncio
import stat
from functools import partial
from itertools import count

import pytest

from durable.real_disk import RealDisk
from minirabbit.store.data_folder import DataFolder
from minirabbit.store.definitions import Definitions
from minirabbit.store.message_log import MessageLog
from minirabbit.store.stamps import Positions, Stamps
from tests.minirabbit.store.machine import DEFINITIONS, MESSAGES, bodies, draining, filling, held_by, persist, simulate

BOTH = {"first": bodies("first"), "second": bodies("second", 9)}


async def two_runs(machine, end="stop"):
    """Fill one queue in each of two runs.  Return the files as they were after the first."""
    await machine.run(filling("first"))
    older = machine.files()
    await machine.run(filling("second", count=9), end=end)
    return older


def data_of(files):
    return {name: content for name, content in files.items() if content}


def corruptions(older, files):
    """Yield ways to corrupt one file or subfolder: its path, and the files that take its place."""
    for path in (DEFINITIONS, MESSAGES, *files):
        yield path, {}
        yield path, older
    for path, content in data_of(files).items():
        yield path, {path: b""}
        yield path, {path: content[: len(content) // 2]}
        yield path, {path: content[:-3]}
        for place in (3, len(content) // 3, len(content) // 2, len(content) - 1):
            yield path, {path: content[:place] + bytes([content[place] ^ 4]) + content[place + 1 :]}


@pytest.mark.heavy
def test_a_corrupt_folder_is_whole_or_refused_and_the_flag_starts_with_what_is_left():
    async def scenario(machine):
        older = await two_runs(machine)
        whole, refusals = machine.files(), 0
        for path, files in corruptions(older, whole):
            machine.replace("data", whole)
            machine.replace(path, files)
            corrupted = data_of(machine.files())
            if await machine.messages() == BOTH:
                continue
            assert machine.refusal, f"{path} was corrupted without a word"
            refusals += 1
            assert "--accept-data-loss true" in machine.refusal
            assert data_of(machine.files()) == corrupted, "a refusal changes no data"
            left = await machine.messages(accept_data_loss=True)
            assert all(set(found) <= set(BOTH[queue]) for queue, found in left.items())
            kept = data_of(machine.files("data/damaged-1"))
            assert {name.replace("/damaged-1", ""): content for name, content in kept.items()} == corrupted
            assert await machine.messages() == left, "the flag is needed only once"
            for folder in ("damaged-1/definitions", "damaged-1/messages", "damaged-1"):
                machine.replace(f"data/{folder}", {})
        assert refusals > 25

    simulate(scenario)


@pytest.mark.parametrize("folder", [DEFINITIONS, MESSAGES])
def test_an_older_store_is_refused_after_a_kill_too(folder):
    async def scenario(machine):
        machine.replace(folder, await two_runs(machine, end="kill"))
        assert await machine.messages() is None
        assert "older copy" in machine.refusal

    simulate(scenario)


def test_a_running_server_keeps_its_stamps_up_to_date():
    async def work(server):
        await filling("jobs")(server)
        await asyncio.sleep(1)

    async def scenario(machine):
        await machine.run(work, end="kill", segment_bytes=10**6)
        path = f"{MESSAGES}/0000000001.messages"
        machine.replace(path, {path: machine.disk.read(path)[:-1]})
        assert await machine.messages() is None
        assert "its newest segment was cut" in machine.refusal

    simulate(scenario)


@pytest.mark.parametrize("stamps", [True, False], ids=["with stamps", "without stamps"])
@pytest.mark.parametrize("folder", [DEFINITIONS, MESSAGES])
def test_a_store_that_was_away_for_one_start_is_whole_when_it_is_back(folder, stamps):
    async def scenario(machine):
        await two_runs(machine)
        if not stamps:
            machine.remove_stamps()
        files = machine.files()
        machine.replace(folder, {})
        assert await machine.messages() is None
        assert f"{folder} is missing" in machine.refusal
        machine.replace(folder, files)
        assert await machine.messages() == BOTH

    simulate(scenario)


@pytest.mark.parametrize("stamps", [True, False], ids=["with stamps", "without stamps"])
def test_the_store_of_another_server_is_refused(stamps):
    async def other(machine):
        await machine.run(filling("foreign", count=30))
        if not stamps:
            machine.remove_stamps()
        return machine.files()

    foreign = simulate(other, seed=1)

    async def scenario(machine):
        await machine.run(filling("jobs"))
        machine.replace(MESSAGES, foreign)
        assert await machine.messages() is None
        assert "do not carry the same identity" in machine.refusal
        assert await machine.messages(accept_data_loss=True) == {"jobs": []}

    simulate(scenario)


def test_a_copy_of_the_whole_folder_can_be_restored_but_not_mixed_with_what_came_after_it():
    """Both histories have one identity, reach far enough, and give the same number to different queues."""

    async def scenario(machine):
        await machine.run(filling("first"))
        backup = machine.files()
        await machine.run(filling("salaries", count=9))
        later = machine.files()
        machine.replace("data", backup)
        await machine.run(filling("public news"))
        machine.replace(MESSAGES, later)
        assert await machine.messages() is None
        assert "the definitions give to another" in machine.refusal
        left = {"first": bodies("first"), "public news": []}
        assert await machine.messages(accept_data_loss=True) == left
        assert await machine.messages() == left

    simulate(scenario)


@pytest.mark.parametrize("older", [DEFINITIONS, MESSAGES])
@pytest.mark.parametrize("owners", [True, False], ids=["with owners", "first written without owners"])
def test_a_queue_never_gets_the_messages_of_another_that_had_its_number(older, owners, monkeypatch):
    async def delete(server):
        server.broker.virtual_hosts["/"].delete_queue(None, "salaries")
        await filling("first", count=9)(server)  # so the log can delete the segment with the salaries
        await draining("first")(server)

    async def number_of_last_queue(server):
        return [queue.number for queue in server.broker.all_queues()][-1]

    async def scenario(machine):
        with monkeypatch.context() as patch:
            if not owners:
                patch.setattr(MessageLog, "_new_owner", lambda self, queue: None)
            await machine.run(filling("first", "salaries"))
        number = await machine.run(number_of_last_queue)
        copy = machine.files()
        await machine.run(delete)
        await machine.run(filling("public"))
        assert await machine.run(number_of_last_queue) == number
        machine.replace(older, copy)
        assert await machine.messages() is None
        left = await machine.messages(accept_data_loss=True)
        assert left["public" if older == MESSAGES else "salaries"] == []

    simulate(scenario)


def test_the_flag_keeps_the_messages_of_the_queues_that_older_definitions_know():
    async def scenario(machine):
        older = await two_runs(machine)
        newer = machine.files()
        machine.replace(DEFINITIONS, older)
        assert await machine.messages(accept_data_loss=True) == {"first": bodies("first")}
        machine.replace(DEFINITIONS, newer)
        assert await machine.messages() is None, "the queue `second` would be back without its messages"

    simulate(scenario)


def flip(machine, text):
    """Change one bit where a file of the folder contains `text`."""
    ((path, content),) = [(path, content) for path, content in machine.files().items() if text in content]
    machine.replace(path, {path: content.replace(text, bytes([text[0] ^ 1]) + text[1:], 1)})


def test_the_flag_loses_only_the_corrupt_batch_and_the_corrupt_record():
    async def scenario(machine):
        await two_runs(machine)
        flip(machine, b"second 1 ")
        flip(machine, b"password_hash")
        left = await machine.messages(accept_data_loss=True)
        assert left == {"first": BOTH["first"], "second": [body for body in BOTH["second"] if b" 1 " not in body]}

    simulate(scenario)


def test_the_flag_drops_a_dead_letter_whose_shared_body_is_lost():
    async def work(server):
        host = server.broker.virtual_hosts["/"]
        host.declare_queue(None, "dead", durable=True)
        arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
        jobs = host.declare_queue(None, "jobs", durable=True, arguments=arguments)
        for body in (b"lost" + bytes(5000), b"kept" + bytes(5000)):
            persist(host, "jobs", body)
            await server.make_durable()
            jobs.reject(jobs.get(no_ack=False))
            await server.make_durable()

    async def scenario(machine):
        await machine.run(work)
        flip(machine, b"lost")
        assert await machine.messages(accept_data_loss=True) == {"dead": [b"kept" + bytes(5000)], "jobs": []}

    simulate(scenario)


def test_the_flag_drops_a_segment_of_another_server():
    async def segment_of(machine):
        await machine.run(filling("first", count=1))
        return machine.files(f"{MESSAGES}/0000000001.messages")

    foreign = simulate(segment_of, seed=1)

    async def scenario(machine):
        (path,) = await segment_of(machine)
        machine.replace(path, foreign)
        assert await machine.messages() is None
        assert f"{path} comes from another server" in machine.refusal
        assert await machine.messages(accept_data_loss=True) == await machine.messages() == {"first": []}

    simulate(scenario)


def test_the_flag_says_that_guest_is_back(caplog):
    async def scenario(machine):
        await machine.run(filling("jobs"))
        machine.replace(DEFINITIONS, {})
        assert await machine.messages(accept_data_loss=True) == {}

    simulate(scenario)
    assert "The folder as it was is kept in data/damaged-1" in caplog.text
    assert "These users exist now: guest" in caplog.text


def test_the_flag_does_nothing_to_a_whole_folder(caplog):
    async def redelivered(server):
        return [queue.get(no_ack=False).redelivered for queue in server.broker.all_queues()]

    async def scenario(machine):
        await machine.run(filling("jobs"), accept_data_loss=True)
        assert await machine.run(redelivered, accept_data_loss=True) == [False]
        assert not machine.disk.exists("data/damaged-1")

    simulate(scenario)
    assert not [record for record in caplog.records if record.levelname == "WARNING"]


# -- a crash at each step -------------------------------------------------------------------------------------------------


async def new_folder(machine):
    return {}


async def folder_without_stamps(machine):
    await machine.run(filling("first"))
    machine.remove_stamps()
    return {"first": bodies("first")}


async def stopped_folder(machine):
    await machine.run(filling("first"))
    return {"first": bodies("first")}


def crash_at_each_step(prepare, ends, seed=0):
    """End a run before its first change of the disk, its second, and so on.  The next start must find everything.

    ends  how the run ends, and how each of the starts after it ends before the same step
    """

    async def scenario(machine, step):
        expected = await prepare(machine)
        machine.disk.options.fsync_s = (0.1, 0.7)  # so the stamps are renewed while some writes are not durable

        async def work(server):
            await filling("second", count=1)(server)
            expected["second"] = bodies("second", 1)
            await filling("third", count=2)(server)
            await draining("third")(server)

        await machine.run(work, end=ends[0], strike=step, segment_bytes=900)
        struck = machine.struck
        for end in ends[1:]:
            await machine.run(end=end, strike=step)
            assert machine.refusal is None
        found = await machine.messages()
        assert machine.refusal is None
        assert {queue: found[queue] for queue in expected} == expected
        stamps = Stamps(machine.disk, DEFINITIONS, MESSAGES)
        assert len(stamps.definitions.identities) == 1
        assert stamps.definitions.identities == stamps.messages.identities
        return struck

    for step in count(1):
        if not simulate(partial(scenario, step=step), seed + step):
            assert step > 40
            return


@pytest.mark.heavy
@pytest.mark.parametrize("ends", [["power_loss"], ["kill", "power_loss"]], ids=" and ".join)
@pytest.mark.parametrize("prepare", [new_folder, folder_without_stamps, stopped_folder])
def test_no_crash_makes_the_next_start_refuse(prepare, ends):
    crash_at_each_step(prepare, ends)


def stamp_what_is_only_written(monkeypatch):
    def stamp(self):
        self._stamps.advance(Positions(self.definitions.written, self.log.last_written))

    monkeypatch.setattr(DataFolder, "stamp", stamp)


def stamp_before_the_identities_are_durable(monkeypatch):
    honest = Stamps.pair

    def pair(self, *arguments):
        with monkeypatch.context() as patch:
            patch.setattr(self._disk, "fsync_dir", lambda path: None)
            honest(self, *arguments)

    monkeypatch.setattr(Stamps, "pair", pair)


@pytest.mark.heavy
@pytest.mark.parametrize("plant", [stamp_what_is_only_written, stamp_before_the_identities_are_durable])
def test_a_stamp_that_comes_too_early_is_caught(plant, monkeypatch):
    plant(monkeypatch)
    with pytest.raises(AssertionError, match="cannot use the folder"):
        for seed in range(0, 1000, 100):
            crash_at_each_step(folder_without_stamps, ["power_loss"], seed)


@pytest.mark.heavy
def test_a_power_failure_at_each_step_of_a_salvage_loses_nothing_more():
    async def corrupt_folder(machine):
        older = await two_runs(machine)
        flip(machine, b"first 1 ")
        machine.replace(DEFINITIONS, older)
        return machine.files()

    corrupt = simulate(corrupt_folder)
    left = {"first": [body for body in BOTH["first"] if b" 1 " not in body]}

    async def scenario(machine, step):
        machine.replace("data", corrupt)
        await machine.run(held_by, end="power_loss", strike=step, accept_data_loss=True)
        struck = machine.struck
        assert await machine.messages() in (None, left)
        assert await machine.messages(accept_data_loss=True) == left
        assert set(corrupt.values()) <= set(machine.files().values())
        return struck

    steps = next(step for step in count(1) if not simulate(partial(scenario, step=step), step))
    assert steps > 60


# -- who may read the hashes of passwords ---------------------------------------------------------------------------------


def test_only_the_owner_may_read_the_journal(tmp_path):
    folder = tmp_path / "definitions"

    def modes():
        return {stat.S_IMODE(path.stat().st_mode) & 0o077 for path in [folder, *folder.iterdir()]}

    definitions = Definitions(RealDisk(), str(folder), segment_bytes=100)
    for number in range(20):
        definitions.put("user", ("ann",), {"password_hash": str(number)})
        definitions.flush()
        assert modes() == {0}
    definitions.close()
    for path in [folder, *folder.iterdir()]:
        path.chmod(0o755)
    Definitions(RealDisk(), str(folder)).close()
    assert modes() == {0}
