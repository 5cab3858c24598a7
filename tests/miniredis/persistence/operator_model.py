"""An operator who runs one server from a seed: writes, saves, backups, restores, settings, stops, kills and power cuts.

The operator knows only the manual, and keeps the set of states that a start may show.  A *state* is the list `k`, to which
each write adds its number.  Two things are checked:

    each start shows a state of that set     an acknowledged write is lost only where the operator has ordered that
    a recipe of the manual gives the backup  and nothing else
"""

from contextlib import suppress
from random import Random

from miniredis.persistence.child import snapshot_bytes
from miniredis.persistence.snapshotter import Progress
from miniredis.process.host import ShutdownOptions
from simulation.disk import Struck
from tests.miniredis.persistence.persistent_engine import Server, new_disk, started
from tests.waiting import eventually

DUMP = "dump.rdb"
LOGS = "appendonlydir"
MANIFEST = f"{LOGS}/appendonly.aof.manifest"
LAX = "stop-writes-on-bgsave-error"
CHOICES = {"appendonly": ("yes", "no"), "save": ("", "1 1", "3600 1"), LAX: ("yes", "no")}
SHUTDOWNS = {"SHUTDOWN": None, "SHUTDOWN SAVE": True, "SHUTDOWN NOSAVE": False}
RETRY_MS = 6000


class Violation(AssertionError):
    pass


def has_save_points(settings):
    return settings.get("save") != ""


def has_log(settings):
    """Return whether a start with these settings logs its writes."""
    return settings["appendonly"] == "yes" if "appendonly" in settings else has_save_points(settings)


def as_file(settings):
    return "".join(f"{name} {value or '""'}\n" for name, value in settings.items())


def state_of(server):
    return tuple(map(int, server.ask("LRANGE k 0 -1")))


async def state_in(snapshot):
    """Return the state in the bytes of a snapshot."""
    disk = new_disk()
    disk.restore({DUMP: snapshot})
    return state_of(await started(disk))


class Operator:
    def __init__(self, seed):
        self.random = Random(seed)
        self.disk = new_disk(seed)
        self.story = [f"seed {seed}"]
        self.in_file = {}  # the settings that the operator has put into redis.conf
        self.file = ""  # its text, which CONFIG REWRITE may have written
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
        await self.start()
        for action in self.random.choices(list(actions), list(actions.values()), k=steps):
            await action()
        await self.restart()

    def tell(self, text):
        self.story.append(text)

    def expect(self, states, what):
        shown = state_of(self.server)
        if shown not in states:
            raise Violation(
                "\n".join([f"{what}: the start shows {shown}, and not one of {sorted(states)}", *self.story])
            )

    # -- what the operator knows ----------------------------------------------------------------------------------

    def dump(self):
        return self.disk.read(DUMP) if self.disk.exists(DUMP) else None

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
        self.tell("CONFIG REWRITE")
        self.file = self.server.engine.settings.rewrite(self.file)
        self.in_file = dict(self.settings)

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
        self.tell("redis-cli --rdb dump.rdb")
        self.backups.append(b"".join(snapshot_bytes(self.server.engine, Progress())))
        await self.put_into_folder(self.backups[-1])

    async def copy_into_folder(self):
        """Copy a backup over the snapshot, if there is one, and return its state."""
        if not self.backups:
            return None
        backup = self.random.choice(self.backups)
        self.tell(f"cp backup.rdb dump.rdb, which has {await state_in(backup)}")
        return await self.put_into_folder(backup)

    async def put_into_folder(self, snapshot):
        self.disk.fsync_dir(".")
        self.disk.restore({DUMP: snapshot})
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
            self.tell(f"mv {LOGS} elsewhere")
            for name in self.disk.listdir(LOGS) if self.disk.exists(LOGS) else ():
                self.disk.unlink(f"{LOGS}/{name}")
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
        for name, choices in CHOICES.items():
            self.in_file.pop(name, None)
            if self.random.random() < 0.35:
                self.in_file[name] = self.random.choice(choices)
        self.file = as_file(self.in_file)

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
        self.log_is_on = has_log(self.settings)
        self.log_is_trusted = True
        self.has_lasting_log |= self.settings.get("appendonly") == "yes"
        self.has_lasting_log |= not self.log_is_on and self.disk.exists(LOGS)  # such a server deletes no log
        self.disk_has_failed = False
        self.expect(self.allowed, what)

    async def launch(self):
        words = [line.split(maxsplit=1) for line in self.file.splitlines() if line and not line.startswith("#")]
        server = Server(self.disk, arguments=" ".join(f"--{name} {value}" for name, value in words))
        server.advance(RETRY_MS * len(self.story))  # each start comes later, so its snapshots have other bytes
        await server.persistence.start()
        self.server = server

    async def allow_what_settings_order(self):
        """Add the states that the manual's table gives for a start that does not read the last log."""
        asks_for_log = self.in_file.get("appendonly") == "yes"
        keeps_nothing = not asks_for_log and not has_save_points(self.in_file)
        log_names_no_snapshot = self.disk.exists(MANIFEST) and b"#" not in self.disk.read(MANIFEST)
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
        disk.restore({f"{LOGS}/{name}": self.disk.read(f"{LOGS}/{name}") for name in self.disk.listdir(LOGS)})
        return state_of(await started(disk, appendonly=True, arguments="--appendonly yes"))
