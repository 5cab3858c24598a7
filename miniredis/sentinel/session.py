"""One client of a sentinel: how its requests are run, how it authenticates, and what it has subscribed to.

A usage line gives the name of a command, and its function's parameters give the number of arguments.  Next: commands.py.
"""

import inspect
from collections.abc import Callable
from typing import Any

from miniredis import REDIS_VERSION
from miniredis.errors import RedisError, SyntaxFault, unknown_command, unknown_subcommand, wrong_arity
from miniredis.keyspace.glob import matches
from miniredis.sentinel import saved_state
from miniredis.sentinel.group import Group
from miniredis.sentinel.options import digest
from miniredis.sentinel.sentinel import Sentinel
from miniredis.wire.replies import OK, Encoded, Push, Status, encode2, encode3
from miniredis.wire.requests import Request
from serving.garbage import without_traceback

COMMANDS: dict[str, tuple[str, Callable[..., Any], inspect.Signature]] = {}
"""The usage line, function and signature of each command.  A subcommand has a name such as `sentinel|masters`."""
CONTAINERS = (b"sentinel", b"client")  # the commands that have subcommands
BEFORE_AUTH = ("auth", "hello", "quit")
WHILE_SUBSCRIBED = ("subscribe", "unsubscribe", "psubscribe", "punsubscribe", "ping", "quit")
SUBSCRIPTIONS_MAX = 200
NAME_MAX = 200


def command[Handler: Callable[..., Any]](usage: str) -> Callable[[Handler], Handler]:
    """Declare a command.  Its function gets the session, and the arguments as texts."""

    def declare(function: Handler) -> Handler:
        name, *words = usage.lower().split()
        if name.encode() in CONTAINERS and words:
            name = f"{name}|{words[0]}"
        COMMANDS[name] = usage, function, inspect.signature(function)
        return function

    return declare


class Session:
    """What a sentinel knows of one client.

    users       for each user the digests of its passwords, or None if it needs no password
    shut_down   ends the process
    """

    def __init__(
        self, sentinel: Sentinel, number: int, users: dict[str, set[str] | None], shut_down: Callable[[], None]
    ) -> None:
        self.sentinel = sentinel
        self.number = number
        self.users = users
        self.shut_down = shut_down
        self.authenticated = users["default"] is None
        self.closing = False
        self.protocol = 2
        self.name = ""
        self.reply_mode = "on"  # see CLIENT REPLY
        self.channels: dict[str, None] = {}
        self.patterns: dict[str, None] = {}

    def execute(self, request: Request) -> bytes:
        """Run one request, and return its reply."""
        has_subcommand = request[0].lower() in CONTAINERS and len(request) > 1
        name_words = 2 if has_subcommand else 1
        name = b"|".join(request[:name_words]).lower().decode(errors="replace")
        arguments = [word.decode(errors="surrogateescape") for word in request[name_words:]]

        skipped = self.reply_mode == "skip"  # CLIENT REPLY SKIP lasts for one command
        if skipped:
            self.reply_mode = "on"

        try:
            if name.encode() in CONTAINERS:  # the subcommand is missing
                raise wrong_arity(name)
            if name not in COMMANDS:
                raise unknown_subcommand(request) if has_subcommand else unknown_command(request)
            reply = self._call(name, arguments)
        except RedisError as error:
            reply = without_traceback(error)

        # CLIENT REPLY ON takes effect at once, so it gets its OK even directly after a SKIP.
        silent = self.reply_mode != "on" or (skipped and name != "client|reply")
        is_subscription = type(reply) is Encoded  # those are always confirmed
        if silent and not is_subscription:
            return b""
        return self.encode(reply)

    def _call(self, name: str, arguments: list[str]) -> object:
        """Check that this client may run a command with these arguments, and run it.  Raises RedisError."""
        _, function, signature = COMMANDS[name]
        try:
            signature.bind(self, *arguments)
        except TypeError:
            raise wrong_arity(name) from None
        if not self.authenticated and name not in BEFORE_AUTH:
            raise RedisError("NOAUTH Authentication required.")
        if self.only_listens and name not in WHILE_SUBSCRIBED:
            allowed = "only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
            raise RedisError(f"ERR Can't execute '{name}': {allowed}")
        return function(self, *arguments)

    @property
    def only_listens(self) -> bool:
        """Whether this is a subscriber in RESP2, where a reply could not be told from a message."""
        return self.protocol == 2 and bool(self.channels or self.patterns)

    def encode(self, reply: object) -> bytes:
        return encode2(reply) if self.protocol == 2 else encode3(reply)

    def pushes(self, channel: str, message: str) -> bytes:
        """Return what this client gets of a published message."""
        pushes = [["message", channel, message]] if channel in self.channels else []
        pushes += [["pmessage", pattern, channel, message] for pattern in self.patterns if fits(pattern, channel)]
        return b"".join(self.encode(Push(push)) for push in pushes)

    def group(self, name: str) -> Group:
        if name not in self.sentinel.groups:
            raise RedisError(f"ERR {saved_state.NO_SUCH_MASTER}")
        return self.sentinel.groups[name]

    def save(self) -> Status:
        if not self.sentinel.save():
            raise RedisError("ERR Failed to save config file. Check server logs.")
        return OK


def fits(pattern: str, text: str) -> bool:
    """Return whether `text` matches a glob pattern."""
    return matches(pattern.encode(errors="surrogateescape"), text.encode())


@command("PING [message]")
def ping(session: Session, message: str | None = None) -> object:
    if session.only_listens:
        return ["pong", message or ""]
    return Status("PONG") if message is None else message


@command("AUTH [user] password")
def auth(session: Session, first: str, second: str | None = None) -> Status:
    if second is None and session.users["default"] is None:
        raise RedisError(
            "ERR AUTH <password> called without any password configured for the default user. "
            "Are you sure your configuration is correct?"
        )
    if second is None:
        user = "default"
        password = first
    else:
        user = first
        password = second
    passwords = session.users.get(user, set())  # None if the user needs no password
    if passwords is not None and digest(password) not in passwords:
        raise RedisError("WRONGPASS invalid username-password pair or user is disabled.")
    session.authenticated = True
    return OK


@command("HELLO [protocol [AUTH user password] [SETNAME name]]")
def hello(session: Session, protocol: str = "", *options: str) -> dict[str, object]:
    if protocol not in ("", "2", "3"):
        raise RedisError("NOPROTO unsupported protocol version")

    words = list(options)
    while words:
        match words:
            case [option, user, password, *rest] if option.lower() == "auth":
                auth(session, user, password)
            case [option, name, *rest] if option.lower() == "setname":
                session.name = name
            case _:
                raise RedisError(f"ERR Syntax error in HELLO option '{words[0]}'")
        words = rest

    if not session.authenticated:
        raise RedisError("NOAUTH HELLO must be called with the client already authenticated, or with its option AUTH")
    session.protocol = int(protocol or session.protocol)
    return {
        "server": "redis",
        "version": REDIS_VERSION,
        "proto": session.protocol,
        "id": session.number,
        "mode": "sentinel",
        "modules": [],
    }


@command("QUIT")
def quit_session(session: Session) -> Status:
    session.closing = True
    return OK


@command("CLIENT SETNAME name")
def set_name(session: Session, name: str) -> Status:
    session.name = name
    return OK


@command("CLIENT GETNAME")
def get_name(session: Session) -> str | None:
    return session.name or None


@command("CLIENT SETINFO attribute value")
def set_info(session: Session, attribute: str, value: str) -> Status:
    """Accept the name or version of the client's library.  Nothing here shows them."""
    return OK


@command("CLIENT TRACKING <ON | OFF> [option ...]")
def tracking(session: Session, switch: str, *options: str) -> Status:
    """Accept tracking, although there are no keys.  Libraries use one handshake for servers and sentinels."""
    _one_of(switch, "on", "off")
    words = iter(options)
    for word in words:
        if word.lower() in ("redirect", "prefix"):
            argument = next(words, None)
            if argument is None:
                raise SyntaxFault
        else:
            _one_of(word, "bcast", "optin", "optout", "noloop")
    return OK


@command("CLIENT CACHING <YES | NO>")
def caching(session: Session, choice: str) -> Status:
    _one_of(choice, "yes", "no")
    return OK


@command("CLIENT NO-EVICT <ON | OFF>")
def no_evict(session: Session, switch: str) -> Status:
    """Accept the option.  This sentinel evicts no client anyway."""
    _one_of(switch, "on", "off")
    return OK


@command("CLIENT REPLY <ON | OFF | SKIP>")
def set_reply_mode(session: Session, mode: str) -> Status:
    mode = _one_of(mode, "on", "off", "skip")
    if mode == "on" or session.reply_mode != "off":  # only ON ends OFF
        session.reply_mode = mode
    return OK


def _one_of(word: str, *choices: str) -> str:
    """Return `word` in lower case.  Raises SyntaxFault if it is none of the `choices`."""
    if word.lower() not in choices:
        raise SyntaxFault
    return word.lower()


@command("CLIENT ID")
def client_id(session: Session) -> int:
    return session.number


@command("SUBSCRIBE channel [channel ...]")
def subscribe(session: Session, first: str, *more: str) -> Encoded:
    return _change_subscriptions(session, "subscribe", session.channels, [first, *more])


@command("PSUBSCRIBE pattern [pattern ...]")
def psubscribe(session: Session, first: str, *more: str) -> Encoded:
    return _change_subscriptions(session, "psubscribe", session.patterns, [first, *more])


@command("UNSUBSCRIBE [channel ...]")
def unsubscribe(session: Session, *names: str) -> Encoded:
    return _change_subscriptions(session, "unsubscribe", session.channels, list(names or session.channels))


@command("PUNSUBSCRIBE [pattern ...]")
def punsubscribe(session: Session, *names: str) -> Encoded:
    return _change_subscriptions(session, "punsubscribe", session.patterns, list(names or session.patterns))


def _change_subscriptions(session: Session, verb: str, subscribed: dict[str, None], names: list[str]) -> Encoded:
    """Add or remove names, and return a confirmation for each."""

    def confirmation(name: str | None) -> bytes:
        count = len(session.channels) + len(session.patterns)
        return session.encode(Push([verb, name, count]))

    if not names:  # UNSUBSCRIBE from a client that has no subscription
        return Encoded(confirmation(None))

    adding = verb in ("subscribe", "psubscribe")
    if adding:
        total = len(subscribed.keys() | names)
        longest = max(map(len, names))
        if total > SUBSCRIPTIONS_MAX or longest > NAME_MAX:
            raise RedisError(f"ERR a client may have {SUBSCRIPTIONS_MAX} subscriptions of up to {NAME_MAX} characters")

    replies = []
    for name in names:
        if adding:
            subscribed[name] = None
        else:
            subscribed.pop(name, None)
        replies.append(confirmation(name))
    return Encoded(b"".join(replies))
