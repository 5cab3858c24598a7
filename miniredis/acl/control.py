"""The users of a running server, and what a change of a user means for the authenticated clients.

Most requests are not checked at all.  Each user has a command table of its own, which holds the commands that the user may
run with any arguments.  `Session.run` looks a request up in that table, and only a request that it does not find there is
compared with the user's rules.

Permissions may change while a request waits.  So EXEC checks its queued commands again, and so does a blocked command when it
is woken.  Each command of a script is checked with the permissions of the script's caller.

Source: Redis 7.2 `acl.c`.  Next: log.py.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from miniredis.acl.files import new_user, password_rules, users_of_file, users_of_settings
from miniredis.acl.log import AccessLog
from miniredis.acl.selectors import Reason
from miniredis.acl.users import DEFAULT, User
from miniredis.command import Command, CommandTable, Flag
from miniredis.errors import RedisError
from miniredis.settings.typed_settings import RedisSettings
from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.engine import Engine
    from miniredis.session import Session


CHANGED_SINCE_QUEUED = (
    b"NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no "
    b"longer allowed for the following reason: no permission to "
)
FORBIDDEN_IN_EXEC = {
    Reason.COMMAND: b"execute the command or subcommand",
    Reason.KEY: b"touch the specified keys",
    Reason.CHANNEL: b"access one of the channels used as arguments",
}


class AccessControl:
    """All users of one server.  The user `default` always exists."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.users = users_of_settings(engine.settings)
        self.log = AccessLog(engine)
        self._tables: dict[bytes, CommandTable] = {}  # by the name of the user; created on first use
        engine.settings.on_change(self._apply_requirepass, "requirepass")

    @property
    def default(self) -> User:
        return self.users[DEFAULT]

    @property
    def auth_required(self) -> bool:
        """Whether a new client must authenticate before it may do anything."""
        return not (self.default.enabled and self.default.no_password)

    def lines(self, *, for_file: bool = False) -> list[bytes]:
        """Return the line of each user, in the order of their names.  `for_file` is as in `User.line`."""
        return [self.users[name].line(for_file=for_file) for name in sorted(self.users)]

    # -- checking -------------------------------------------------------------------------------------------------

    def unchecked_commands(self, user: User) -> CommandTable:
        """Return the commands that `user` may run with any arguments; none if the user has been removed.

        On a replica, the commands that write, or that it refuses while it loads a snapshot, are left out.
        """
        if self.users.get(user.name) is not user:
            return {}
        if user.name not in self._tables:
            is_master = self.engine.replication.is_master
            table = {}
            for name, command in self.engine.commands.items():
                if not is_master and _replica_may_refuse(command):
                    continue
                if any(selector.always_allows(command) for selector in user.selectors):
                    table[name] = command
            self._tables[user.name] = table
        return self._tables[user.name]

    def permitted_command(self, user: User, request: Request) -> Command | None:
        """Return the command of `request` if `user` may run it with these arguments.  Otherwise return None.

        On a replica, the same commands are left out as in `unchecked_commands`.  Scripts are always left out: ACL LOG
        shows the client's running command when a script is denied something, and only the plain path notes that in time.
        """
        command = self.engine.commands.get(request[0])
        if command is None or command.runs_program:
            return None
        if not self.engine.replication.is_master and _replica_may_refuse(command):
            return None
        denial = user.check(command, request)
        return command if denial is None else None

    def choose_paths(self) -> None:
        """Decide again which commands need no check, after the server has changed its role."""
        self._tables.clear()
        for session in self.engine.sessions.values():
            session.state_changed()

    def check(self, session: Session, command: Command, request: Request) -> None:
        """Raise RedisError, and note it in the log, if the user of `session` may not run `request`."""
        user = session.account
        denial = user.check(command, request)
        if denial is None:
            return
        self.log.add(session, denial, user.name)
        if session.in_exec:
            raise RedisError(CHANGED_SINCE_QUEUED + FORBIDDEN_IN_EXEC[denial.reason])
        prefix = b"ERR ACL failure in script: " if session.in_script else b"NOPERM "
        raise RedisError(prefix + user.explain(denial))

    # -- changing -------------------------------------------------------------------------------------------------

    def set_user(self, name: bytes, rules: Iterable[bytes]) -> None:
        """Apply all `rules` or none to a user, who is created if necessary.  Raises RuleError."""
        settings = self.engine.settings
        user = self.users.get(name) or new_user(name, (), settings)
        self.put(user.with_rules(rules, settings.acl_pubsub_default == "allchannels"))

    def put(self, user: User) -> None:
        """Add or replace a user.  Its clients get the new permissions, or are closed if they listen to a forbidden
        channel."""
        sessions = self._sessions_of(user.name)
        self.users[user.name] = user
        self._tables.pop(user.name, None)
        for session in sessions:
            allowed = all(map(user.allows_channel, [*session.channels, *session.shard_channels]))
            if allowed and all(user.allows_channel(pattern, is_pattern=True) for pattern in session.patterns):
                session.account = user
                session.state_changed()
            else:
                session.expel()

    def delete(self, name: bytes) -> bool:
        """Remove a user and close its clients.  Returns whether it existed."""
        for session in self._sessions_of(name):
            session.expel()
        self._tables.pop(name, None)
        return self.users.pop(name, None) is not None

    def load_file(self) -> None:
        """Replace all users by those of `aclfile`.  Raises ValueError, and changes nothing, if the file has a mistake.

        As in Redis 7.2, all clients are closed except those of the user `default`.
        """
        settings = self.engine.settings
        try:
            users = users_of_file(self.engine.host.read_acl_file(), settings)
        except OSError as error:
            raise ValueError(f"Error loading ACLs, opening file '{settings.aclfile}': {error.strerror}") from None
        for session in list(self.engine.sessions.values()):
            if session.account is not self.default and session.peer != "master":
                session.expel()
        self.put(users[DEFAULT])
        self.users = users
        self._tables.clear()

    def save_file(self) -> None:
        """Write all users to `aclfile`.  Raises OSError, or ValueError if the next start would refuse the file."""
        content = b"".join(line + b"\n" for line in self.lines(for_file=True))
        users_of_file(content, self.engine.settings)  # only to check it
        self.engine.host.write_acl_file(content)

    def update_settings(self) -> None:
        """Copy the current users into the settings, so that CONFIG REWRITE can save them."""
        settings = self.engine.settings
        if self.default.no_password:
            settings.requirepass = ""
        if not settings.aclfile and self.users != users_of_settings(settings):
            lines = [line.decode(errors="surrogateescape") for line in self.lines(for_file=True)]
            settings.user = tuple(tuple(line.split(" ")[1:]) for line in lines)  # without the word `user`

    def _apply_requirepass(self, settings: RedisSettings) -> None:
        self.set_user(DEFAULT, password_rules(settings))

    def _sessions_of(self, name: bytes) -> list[Session]:
        user = self.users.get(name)
        return [session for session in self.engine.sessions.values() if session.account is user]


def _replica_may_refuse(command: Command) -> bool:
    """Return whether `command` may write, or is refused while a replica loads a snapshot."""
    return command.writes or command.runs_program or Flag.NO_ASYNC_LOADING in command.flags
