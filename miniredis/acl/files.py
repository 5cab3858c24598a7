"""Users in files: the `user` lines of redis.conf, or the same lines in the file that `aclfile` names.

Users are settings and not data, so they are in neither the log nor a snapshot.  CONFIG REWRITE or ACL SAVE writes them.

Redis 7.2 refuses comments in an ACL file.  Here a line may begin with `#`, but ACL SAVE does not keep such lines.

`requirepass` is the password of the user `default`, unless a line defines that user.  Redis silently ignores
`requirepass` in two cases, and is then open to everybody.  This server differs in both.  An ACL file without the user
`default` leaves the password in force.  And a line that opens `default` to everybody is refused while `requirepass` is
set.

Source: Redis 7.2 `acl.c`, ACLLoadUsersAtStartup and ACLLoadFromFile.
"""

from codecs import BOM_UTF8
from collections.abc import Iterable, Sequence

from miniredis.acl.selectors import UNKNOWN_NAME, has_spaces
from miniredis.acl.users import DEFAULT, RuleError, User
from miniredis.settings.typed_settings import RedisSettings
from serving.config import Option, SettingError
from serving.kinds import Words

Lines = tuple[tuple[str, ...], ...]
"""The value of the setting `user`: for each line, the name of the user and the rules."""

PASSWORD_IGNORED = "requirepass sets a password, and nopass for the user 'default' takes it away: leave one of them out"


def new_user(name: bytes, rules: Iterable[bytes], settings: RedisSettings) -> User:
    """Return the user that a line defines.  Raises RuleError."""
    if has_spaces(name):
        raise RuleError(name, "Spaces not allowed in ACL usernames")
    return User(name).with_rules([b"reset", *rules], settings.acl_pubsub_default == "allchannels")


def password_rules(settings: RedisSettings) -> list[bytes]:
    """Return the rules that `requirepass` stands for."""
    return [b"resetpass", b">" + _encoded(settings.requirepass)] if settings.requirepass else [b"nopass"]


def default_user(settings: RedisSettings) -> User:
    """Return the user `default` of a server whose files do not define it."""
    return new_user(DEFAULT, [b"on", b"~*", b"&*", b"+@all", *password_rules(settings)], settings)


def _ignores_requirepass(user: User, settings: RedisSettings) -> bool:
    return bool(settings.requirepass) and user.name == DEFAULT and user.enabled and user.no_password


def _encoded(word: str) -> bytes:
    return word.encode(errors="surrogateescape")


# -- redis.conf -------------------------------------------------------------------------------------------------------


class UserLines(Words):
    """The kind of the setting `user`.  Each line is checked when it is read, so that an error can name the line."""

    def parse(self, words: Sequence[str], option: Option) -> tuple[tuple[str, ...], ...]:
        line = super().parse(words, option)
        if not line:
            return ()
        import miniredis.commands  # noqa: F401  fills the table of commands, and itself needs the settings

        name, *rules = map(_encoded, line)
        User(name).with_rules(rules)
        return (line,)

    def repeat(self, before: Lines, given: Lines) -> Lines:
        """Add a further `user` line to the earlier ones.  Raises ValueError if one of them has the same user."""
        if given:
            new_name, *_ = given[0]
            if any(name == new_name for name, *_ in before):
                raise ValueError("Duplicate user found. A user can only be defined once in config files")
        return before + given


def users_of_settings(settings: RedisSettings) -> dict[bytes, User]:
    """Return the users that `requirepass` and the `user` lines define.  Raises RuleError."""
    users = {DEFAULT: default_user(settings)}
    for line in settings.user:
        name, *rules = map(_encoded, line)
        users[name] = new_user(name, rules, settings)
    return users


def check_users(settings: RedisSettings) -> None:
    """Raise SettingError if the `user` lines contradict another setting."""
    try:
        if settings.user and settings.aclfile:
            raise ValueError("users are defined either by user lines or in the aclfile, not in both places")
        if _ignores_requirepass(users_of_settings(settings)[DEFAULT], settings):
            raise ValueError(PASSWORD_IGNORED)
    except ValueError as error:
        raise SettingError("user", "(secret)", settings.where["user"], str(error)) from None


def with_user_lines(text: str, users: Lines) -> str:
    """Return the configuration `text` without its `user` lines, and with those of `users` at the end."""
    lines = []
    for line in text.removesuffix("\n").split("\n"):
        words = line.lower().split()
        if not words or words[0] != "user":
            lines.append(line)
    for name_and_rules in users:
        arguments = Words().lines(name_and_rules)[0]
        lines.append(f"user {arguments}")
    return "".join(line + "\n" for line in lines)


def own_lines(settings: RedisSettings, elsewhere: RedisSettings) -> Lines:
    """Return the `user` lines of `settings` that belong in the configuration file itself.

    The settings `elsewhere` hold the users of included files and of the command line, which must not be defined twice.
    Raises ValueError if one of those users was changed or deleted.
    """
    current_users = users_of_settings(settings)
    defined_users = users_of_settings(elsewhere)
    names = {name for name, *_ in elsewhere.user}
    for name in sorted(names):
        current = current_users.get(_encoded(name))
        defined = defined_users[_encoded(name)]
        if current is None or current.line() != defined.line():
            raise ValueError(
                f"the user '{name}' has changed, but an included file or the command line defines it: "
                "move its line into the configuration file, or use an aclfile"
            )
    return tuple(line for line in settings.user if line[0] not in names)


# -- the ACL file -----------------------------------------------------------------------------------------------------


def users_of_file(content: bytes, settings: RedisSettings) -> dict[bytes, User]:
    """Return the users that an ACL file defines, and `default`.  Raises ValueError, which names every wrong line."""
    users: dict[bytes, User] = {}
    errors = []
    for number, line in enumerate(content.removeprefix(BOM_UTF8).split(b"\n"), 1):
        where = f"{settings.aclfile}:{number}"
        match line.strip().split(b" "):
            case [first, *_] if not first or first.startswith(b"#"):
                pass
            case [b"user", name, *_] if name in users:
                errors.append(f"WARNING: Duplicate user '{name.decode('latin-1')}' found on line {number}")
            case [b"user", name, *rules]:
                try:
                    users[name] = new_user(name, map(bytes.strip, rules), settings)
                    if _ignores_requirepass(users[name], settings):
                        errors.append(f"{where}: {PASSWORD_IGNORED}")
                except RuleError as error:
                    if str(error) == UNKNOWN_NAME:  # any other wrong rule might be a password, and is not shown
                        where += f": Error in applying operation '{error.rule.decode('latin-1')}'"
                    errors.append(f"{where}: {error}")
            case _:
                errors.append(f"{where} should start with user keyword followed by the username")
    if errors:
        errors.append("WARNING: ACL errors detected, no change to the previously active ACL rules was performed")
        raise ValueError(". ".join(errors))
    return {DEFAULT: default_user(settings)} | users
