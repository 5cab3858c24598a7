"""An operator who runs one server from a seed: writes, saves, backups, restores, settings, stops, kills and power cuts.

The operator knows only the manual, and keeps the set of states that a start may show.  A *state* is the list `k`, to which
each write adds its number.  In many runs, the folder also has the log of a *neighbour*, which is another server.
Four things are checked:

    each start shows a state of that set     an acknowledged write is lost only where the operator has ordered that
    a recipe of the manual gives the backup  and nothing else
    the neighbour's log stays as it is       whether that server is running or stopped
    CONFIG REWRITE changes only the file     the running server stays the same
"""

from contextlib import suppress
from random import Random
from typing import NamedTuple

from miniredis.persistence.child import snapshot_bytes
from miniredis.persistence.starting import LoadFailed
from miniredis.process.host import ShutdownOptions
from miniredis.rdb.snapshots import Progress
from simulation.disk import Struck
from tests.miniredis.persistence.persistent_engine import Server, as_arguments, new_disk, rewrite_config, started
from tests.waiting import eventually

DUMP = "dump.rdb"
LOGS = "appendonlydir"
LAX = "stop-writes-on-bgsave-error"
CHOICES = {"appendonly": ("yes", "no"), "save": ("", "1 1", "3600 1"), LAX: ("yes", "no")}
SHUTDOWNS = {"SHUTDOWN": None, "SHUTDOWN SAVE": True, "SHUTDOWN NOSAVE": False}
RETRY_MS = 6000


class Sharing(NamedTuple):
    """Who uses the folder."""

    dbfilename: str  # of the operator's server
    neighbour: str | None = None  # the arguments of the other server


ALONE = Sharing(DUMP)
SHARINGS = (
    Sharing("b.rdb"),
    Sharing("b.rdb", neighbour=""),
    Sharing("b.rdb", neighbour="--dbfilename n.rdb"),
    Sharing("b.rdb", neighbour="--dbfilename n.rdb --appendonly yes"),
    Sharing("b.rdb", neighbour="--dbfilename n.rdb --appendonly yes --save ''"),
    Sharing(DUMP, neighbour="--dbfilename n.rdb"),
    Sharing(DUMP, neighbour="--dbfilename n.rdb --appendonly yes"),
    Sharing(DUMP, neighbour="--dbfilename n.rdb --appendonly yes --save ''"),
)


class Violation(AssertionError):
    pass


def has_save_points(settings):
    return settings.get("save") != ""


def as_file(settings):
    return "".join(f"{name} {value or '""'}\n" for name, value in settings.items())


def state_of(server):
    return tuple(map(int, server.ask("LRANGE k 0 -1")))


async def state_in(snapshot):
    """Return the state in the bytes of a snapshot."""
    disk = new_disk()
    disk.restore({DUMP: snapshot})
    return state_of(await started(disk))


def log_files(disk):
    return {f"{LOGS}/{name}" for name in disk.listdir(LOGS)} if disk.exists(LOGS) else set()


class Neighbour:
    """The other server in the folder, if there is one.  It writes its log once.  Later it only claims it, or does not."""

    def __init__(self, disk):
        self.disk = disk
        self.files = {}  # the content of each file of its log
        self.claim = None  # the name that it claims while it runs
        self.is_running = False
        self.asks_for_log = False
        self.has_save_points = False

    async def write_log(self, arguments):
        server = await started(self.disk, arguments=arguments)
        server.ask("RPUSH k 9999")
        server.persistence.keep_now()
        self.disk.fsync_dir(LOGS)
        self.disk.fsync_dir(".")
        self.disk.crash()
        self.files = {path: self.disk.read(path) for path in log_files(self.disk)}
        self.claim = server.persistence.folder.claim
        self.asks_for_log = server.engine.settings.is_given("appendonly")
        self.has_save_points = bool(server.engine.settings.save)

    def has_claimed(self, name):
        return self.is_running and name == self.claim

    def is_unchanged(self):
        return all(self.disk.exists(path) and self.disk.read(path) == content for path, content in self.files.items())

    def has_known_log(self):
        """Return whether another server can tell whose log this is: by the claim, or by the snapshot that its note names."""
        return self.is_running or self.has_save_points


class Operator:
    """One run.  `conf` is the path of a real file, which serves as redis.conf."""

    def __init__(self, seed, conf):
        self.random = Random(seed)
        self.disk = new_disk(seed)
        self.sharing = ALONE if seed % 10 < 5 else self.random.choice(SHARINGS)
        self.dbfilename = self.sharing.dbfilename
        self.neighbour = Neighbour(self.disk)
        self.story = [f"seed {seed}: {self.sharing}"]
        self.conf = conf
        self.write_file({})
        self.writes = 0
        self.backups = []
        self.copied = None  # the last snapshot that the operator has put into the folder
        self.allowed = {()}
        self.passed_over = set()  # the states that `appendonly yes` has left for a log that names no snapshot
        self.has_lasting_log = False  # the folder may have a log that a shutdown leaves
        self.log_is_on = False

    async def play(self, steps):
        actions = {
            self.write: 12, self.flush_all: 1, self.save: 2, self.begin_child: 2, self.wait: 2,
            self.back_up: 2, self.download_into_folder: 1, self.copy_into_folder: 1,
            self.restore_while_stopped: 1, self.restore_under_supervisor: 1,
            self.config_set: 3, self.config_rewrite: 1, self.fill_disk: 1, self.free_disk: 2,
            self.restart: 6,
        }  # fmt: skip
        if self.sharing != ALONE:  # the name of a log depends on the settings, so they change more often
            actions |= {self.config_set: 6, self.config_rewrite: 6}
        if self.sharing.neighbour is not None:
            await self.neighbour.write_log(self.sharing.neighbour)
            actions[self.start_or_stop_neighbour] = 2

        await self.start()
        chosen = self.random.choices(list(actions), list(actions.values()), k=steps)
        for action in [*chosen, self.restart]:
            await action()
            if not self.neighbour.is_unchanged():
                raise self.violation("the neighbour's log has changed")

    def tell(self, text):
        self.story.append(text)

    def violation(self, text):
        return Violation("\n".join([text, *self.story]))

    def expect(self, states, what):
        shown = state_of(self.server)
        if shown not in states:
            raise self.violation(f"{what}: the start shows {shown}, and not one of {sorted(states)}")

    # -- what the operator knows ----------------------------------------------------------------------------------

    def dump(self):
        return self.disk.read(self.dbfilename) if self.disk.exists(self.dbfilename) else None

    def own_log_files(self):
        return sorted(log_files(self.disk) - set(self.neighbour.files))

    def file_wants_crash_log(self):
        return "appendonly" not in self.in_file and (has_save_points(self.in_file) or self.file_was_saved_with_log)

    def may_ask_for_log(self):
        """Return whether the manual lets the running server ask for a log.

        Two servers that ask for a log of the same name share it, as in Redis.  That is prevented only if this server has
        begun under the second name, and knows that the usual one is the neighbour's.
        """
        has_second_name = self.server.persistence.folder.claim != self.neighbour.claim
        return not self.neighbour.asks_for_log or (has_second_name and self.neighbour.has_known_log())

    async def state_in_dump(self):
        return await state_in(self.dump()) if self.dump() else ()

    def changed(self, is_durable):
        """Note that the state in memory is durable, or that a start may or may not show it."""
        if is_durable:
            self.allowed = set()
        self.allowed.add(state_of(self.server))

    def saved(self):
        # Under `save ""` without a log, the operator has ordered to keep nothing.  So an older log still counts.
        keeps_data = self.log_is_on or has_save_points(self.settings)
        self.changed(is_durable=keeps_data)
        if not keeps_data:
            self.copied = self.dump()  # for that log, this file is like any other copy

    # -- commands -------------------------------------------------------------------------------------------------

    def ask(self, *words):
        reply = self.server.ask("", *map(str, words))
        self.tell(f"{' '.join(str(word) or '""' for word in words)} -> {str(reply)[:40]}")
        return reply

    async def write(self):
        self.writes += 1
        await self.change("RPUSH", "k", self.writes)

    async def flush_all(self):
        await self.change("FLUSHALL")

    async def change(self, *words):
        files = self.server.persistence
        if str(self.ask(*words)).startswith("MISCONF"):
            return
        await eventually(lambda: not files.gating or files.durable_offset == files.queued_offset, poll_s=0)
        # A write that has made the log fail gets no reply.
        self.changed(is_durable=self.log_is_on and self.log_is_trusted and files.log.error is None)

    async def save(self):
        if self.ask("SAVE") == "OK":
            self.saved()

    async def begin_child(self):
        if self.neighbour.asks_for_log and not self.log_is_on:  # BGREWRITEAOF would ask for a log of the same name
            return
        command = self.random.choice(("BGSAVE", "BGSAVE", "BGREWRITEAOF"))
        self.ask(command)
        self.has_lasting_log |= command == "BGREWRITEAOF" and not self.log_is_on

    async def wait(self):
        """Give the server the time to finish or retry whatever is due."""
        self.tell("wait")
        for step_ms in (RETRY_MS, 100, 100):
            await self.child_ends()
            self.server.advance(step_ms)
            self.server.persistence.tick()
        await self.child_ends()
        self.server.persistence.flush()
        self.log_is_trusted |= self.disk.options.capacity is None and self.server.state.last_rewrite_ok

    async def child_ends(self):
        await eventually(lambda: not self.server.state.child, poll_s=0)

    async def config_set(self):
        names = self.random.sample(list(CHOICES), self.random.choice((1, 1, 2)))
        self.set({name: self.random.choice(CHOICES[name]) for name in names})

    def set(self, changes):
        if changes.get("appendonly") == "yes" and not self.may_ask_for_log():
            return
        if self.ask("CONFIG", "SET", *[word for pair in changes.items() for word in pair]) != "OK":
            return
        self.settings |= changes
        if changes.get("appendonly") == "yes":
            self.has_lasting_log = True
            self.log_is_trusted &= self.log_is_on  # a new log counts when its rewrite has ended
        if "appendonly" in changes:
            self.log_is_on = changes["appendonly"] == "yes"
        if self.disk_has_failed and self.settings.get(LAX) == "no":
            self.log_is_trusted = False

    async def config_rewrite(self):
        before = self.server_settings()
        rewrite_config(self.server, self.conf)
        self.tell(f"CONFIG REWRITE -> {self.conf.read_text()!r}")
        if self.server_settings() != before:
            raise self.violation("CONFIG REWRITE has changed the running server")
        self.in_file = dict(self.settings)
        self.file_was_saved_with_log = self.log_is_on

    def server_settings(self):
        """Return the settings that decide on the files, and for each whether it counts as given."""
        settings = self.server.engine.settings
        return [(settings.text(name), settings.is_given(name)) for name in (*CHOICES, "appendfilename")]

    async def start_or_stop_neighbour(self):
        self.neighbour.is_running = not self.neighbour.is_running
        self.tell("the neighbour starts" if self.neighbour.is_running else "the neighbour stops")

    async def fill_disk(self):
        self.tell("the disk fills up")
        self.disk.options.capacity = 0
        self.disk_has_failed = True
        self.log_is_trusted &= self.settings.get(LAX) != "no"

    async def free_disk(self):
        if self.disk.options.capacity is not None:
            self.tell("the disk has room again")
            self.disk.options.capacity = None
            await self.wait()

    # -- backups --------------------------------------------------------------------------------------------------

    async def back_up(self):
        """The manual's recipe: BGSAVE, wait for its end, and copy the file."""
        if self.ask("BGSAVE") != "Background saving started":
            return
        await self.child_ends()
        if self.server.state.last_save_ok:
            self.saved()
            self.backups.append(self.dump())
            self.expect({await state_in(self.dump())}, "a backup lacks writes")

    async def download_into_folder(self):
        self.tell(f"redis-cli --rdb {self.dbfilename}")
        self.backups.append(b"".join(snapshot_bytes(self.server.engine, Progress())))
        await self.put_into_folder(self.backups[-1])

    async def copy_into_folder(self):
        """Copy a backup over the snapshot, if there is one, and return its state."""
        if not self.backups:
            return None
        backup = self.random.choice(self.backups)
        self.tell(f"cp backup.rdb {self.dbfilename}, which has {await state_in(backup)}")
        return await self.put_into_folder(backup)

    async def put_into_folder(self, snapshot):
        self.disk.fsync_dir(".")
        self.disk.restore({self.dbfilename: snapshot})
        self.copied = snapshot
        state = await state_in(snapshot)
        self.allowed.add(state)  # until the next durable write
        return state

    async def restore_while_stopped(self):
        """The manual's recipe: stop the server, copy the backup, and move the log away."""
        if not self.backups:
            return
        has_only_snapshot = await self.end() and not self.has_lasting_log
        backup = await self.copy_into_folder()
        if not has_only_snapshot:
            self.tell("the log is moved away")
            for path in self.own_log_files():
                self.disk.unlink(path)
                self.disk.fsync_dir(LOGS)
            self.has_lasting_log = False
        await self.start_restored(backup)

    async def restore_under_supervisor(self):
        """The manual's recipe for a server that is restarted at once.  Clients go on writing."""
        if not self.backups or self.has_lasting_log or self.disk_has_failed:
            return
        self.set({"save": ""})
        await self.wait()
        backup = await self.copy_into_folder()
        await self.write()
        await self.wait()
        assert await self.shut_down("SHUTDOWN NOSAVE")
        await self.start_restored(backup)

    async def start_restored(self, backup):
        self.allowed = {backup}
        self.passed_over = set()
        await self.start("a restore has failed")

    # -- stops and starts -----------------------------------------------------------------------------------------

    async def restart(self):
        await self.end()
        if self.random.random() < 0.15:
            await self.copy_into_folder()
        if self.random.random() < 0.4:
            self.edit_file()
        await self.start()

    def edit_file(self):
        settings = {}
        for name, choices in CHOICES.items():
            if self.random.random() < 0.35:
                settings[name] = self.random.choice(choices)
        if self.neighbour.asks_for_log and settings.get("appendonly") == "yes":  # see `may_ask_for_log`
            del settings["appendonly"]
        self.write_file(settings)

    def write_file(self, settings):
        self.in_file = settings  # what the operator has put into redis.conf, by hand or by CONFIG REWRITE
        self.file_was_saved_with_log = False  # CONFIG REWRITE has written it while the log was on
        self.conf.write_text(as_file({"dbfilename": self.dbfilename} | settings))

    async def end(self):
        """End the server in any way.  Return whether a shutdown has saved, or has dropped the unsaved writes."""
        crash = self.random.choice((self.disk.crash, self.disk.power_loss))
        if self.random.random() < 0.6:
            command = self.random.choice(("SHUTDOWN", *SHUTDOWNS))
            if self.random.random() < 0.25:
                self.disk.strike_before(self.random.randint(1, 25), crash)
            if await self.shut_down(command):
                return not self.disk_has_failed and (command != "SHUTDOWN" or has_save_points(self.settings))
        self.tell(crash.__name__)
        crash()
        return False

    async def shut_down(self, command):
        """Return whether the shutdown has ended the server."""
        self.tell(command)
        save = SHUTDOWNS[command]
        saves = has_save_points(self.settings) if save is None else save
        has_copy = self.copied and self.dump() == self.copied
        if save is False or (has_copy and not saves):
            self.allowed.add(await self.state_in_dump())

        with suppress(Struck):
            if self.server.persistence.prepare_stop(ShutdownOptions(save=save)):
                self.server.persistence.flush()
                self.disk.crash()
                if saves and self.disk.options.capacity is None:
                    self.saved()
                elif save is False and not self.has_lasting_log and not self.disk_has_failed:
                    self.allowed = {await self.state_in_dump()}
                return True
        if (
            has_copy and not self.dump() and not self.log_is_on
        ):  # a crash just after the copy was set aside; see the manual
            self.allowed.add(())
        return False

    async def start(self, what="an acknowledged write is lost"):
        self.tell(f"start with {self.in_file}")
        self.disk.options.capacity = None
        await self.allow_what_settings_order()
        if self.random.random() < 0.1:
            self.disk.strike_before(self.random.randint(1, 20), self.disk.power_loss)
            with suppress(Struck):
                await self.launch()
            self.tell("a crash within that start, and another start")
            self.disk.crash()
            await self.allow_what_settings_order()
        await self.launch()

        self.settings = dict(self.in_file)
        self.log_is_on = self.in_file.get("appendonly") == "yes" or self.file_wants_crash_log()
        self.log_is_trusted = True
        self.has_lasting_log |= self.settings.get("appendonly") == "yes"
        self.has_lasting_log |= not self.log_is_on and self.disk.exists(LOGS)  # such a server deletes no log
        self.disk_has_failed = False
        self.expect(self.allowed, what)

    async def launch(self):
        server = Server(self.disk, arguments=as_arguments(self.conf.read_text()))
        folder = server.engine.data_folder
        folder.is_claimed_by_another = self.neighbour.has_claimed
        folder.claim = lambda name: not self.neighbour.has_claimed(name)
        server.advance(RETRY_MS * len(self.story))  # each start comes later, so its snapshots have other bytes
        try:
            await server.persistence.start()
        except LoadFailed as error:
            raise self.violation(f"the start is refused: {error}") from error
        self.server = server

    async def allow_what_settings_order(self):
        """Add the states that the manual's table gives for a start that does not read the last log."""
        asks_for_log = self.in_file.get("appendonly") == "yes"
        keeps_nothing = not asks_for_log and not has_save_points(self.in_file) and not self.file_wants_crash_log()
        manifests = [path for path in self.own_log_files() if path.endswith(".manifest") and "temp-" not in path]
        log_names_no_snapshot = bool(manifests) and b"#" not in self.disk.read(
            manifests[0]
        )  # the usual name comes first
        if keeps_nothing or (log_names_no_snapshot and not asks_for_log):
            self.allowed |= {await self.state_in_dump(), *self.passed_over}
        if log_names_no_snapshot and asks_for_log and not self.is_logging_there():
            self.passed_over = set(self.allowed)
            self.allowed.add(await self.state_in_log())

    def is_logging_there(self):
        """Return whether the last server has written all its data to the log with the usual name."""
        return self.log_is_on and self.log_is_trusted and self.settings.get("appendonly") == "yes"

    async def state_in_log(self):
        disk = new_disk()
        disk.restore({path: self.disk.read(path) for path in self.own_log_files()})
        return state_of(await started(disk, arguments=f"--appendonly yes --dbfilename {self.dbfilename}"))
