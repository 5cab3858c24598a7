"""One table of options per server: which options exist, what they mean, and their current values.

    OPTIONS = Table([
        Option("maxmemory", Memory, 0, "Bytes of data to hold at most; 0 means no limit."),
        Option("appendfsync", Choice, "everysec", "When durable.", choices=("everysec", "always", "no")),
        Option("admin-port", Integer, 0, "Metrics and health over HTTP; 0: none.", ours=True, mutable=False),
    ])
    settings = OPTIONS.load(read_redis_conf(text, "redis.conf"), read_environment(...), arguments.given)
    settings.maxmemory                          # a plain attribute: as fast as Python has it

The readers (readers.py) know the formats, and the table knows the options.  A reader yields a `Given`: a name, its
words, and where they came from, so that an error can point there.  If an option is given twice, the later one wins.

The real servers differ: Redis keeps one C table with a setter per type (`config.c`), Kafka a ConfigDef of
Java calls, RabbitMQ an Erlang schema translated at build time.  Like them, this module has four jobs: to read a value
(`get`), to change it (`set`), to save it (`rewrite`), and to list the options (`help_text`).
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from textwrap import wrap
from typing import TYPE_CHECKING, Any, NamedTuple, Self, cast

from serving.documents import reason_in
from serving.kinds import Kind, Members
from serving.words import split_words

HELP_WIDTH = 80
HELP_INDENT = " " * 6


class Given(NamedTuple):
    """One setting from a user: a name, the words after it, and where it came from ("redis.conf, line 3", "--port")."""

    name: str
    words: Sequence[str]
    where: str


class SettingError(Exception):
    """An invalid setting.  `str()` is the line to show a user."""

    def __init__(self, name: str, value: str, where: str, reason: str) -> None:
        super().__init__(name, value, where, reason)
        self.name = name
        self.value = value
        self.where = where
        self.reason = reason

    def __str__(self) -> str:
        setting = " ".join(part for part in (self.name, self.value) if part)
        quoted = f"'{setting}'" if setting else ""
        return ": ".join(part for part in (self.where, quoted, self.reason) if part)


class UnknownOption(SettingError):
    """No option has that name."""


def _instance_of(kind: Kind | type[Kind]) -> Kind:
    """Return a kind.  A table may write `Integer` for `Integer()`."""
    return kind() if isinstance(kind, type) else kind


def _as_identifier(name: str) -> str:
    """Return a name with underscores for its dashes and dots."""
    return re.sub(r"\W", "_", name)


@dataclass(frozen=True, kw_only=True)
class Option:
    """One row of a table.

    default    the value, or its text as a user would write it
    mutable    may change while the server runs
    protected  changes only where `Settings.set(..., protected=True)` allows it: paths that a client should not choose
    secret     never shown in logs or help
    hidden     may appear in files and arguments only: no CONFIG GET, SET or REWRITE (Redis's loadmodule)
    listed     False: CONFIG GET answers to the full name alone, not to patterns
    volatile   every `set` calls the listeners, even with the same value, which may name a renewed certificate
    effect     False: accepted and answered, but changes nothing here; the log names those that a user changed
    lacking    the option protects something, and this server does not have it: a sentence that says so and what to do.
               Any value but the default refuses the start with this sentence, since a user who is told nothing would
               rely on a protection that is not there
    ours       the real server has no such option
    multiple   a second line adds to the first instead of replacing it
    aliases    other names with the same value
    explicit   `rewrite` writes it exactly if the user has given it, because the server treats a given value differently
    check      called with a value that the kind accepted; raises ValueError with the reason
    """

    name: str
    kind: Kind
    default: Any
    doc: str
    choices: tuple[str, ...]
    minimum: int | None
    maximum: int | None
    mutable: bool
    protected: bool
    secret: bool
    hidden: bool
    listed: bool
    volatile: bool
    effect: bool
    lacking: str
    ours: bool
    multiple: bool
    aliases: tuple[str, ...]
    explicit: bool
    check: Callable[[Any], None] | None
    attribute: str

    def __init__(
        self,
        name: str,
        kind: Kind | type[Kind],
        default: Any,
        doc: str = "",
        *,
        choices: Sequence[str] = (),
        minimum: int | None = None,
        maximum: int | None = None,
        mutable: bool = True,
        protected: bool = False,
        secret: bool = False,
        hidden: bool = False,
        listed: bool = True,
        volatile: bool = False,
        effect: bool = True,
        lacking: str = "",
        ours: bool = False,
        multiple: bool = False,
        aliases: Sequence[str] = (),
        explicit: bool = False,
        check: Callable[[Any], None] | None = None,
    ) -> None:
        def assign(**values: Any) -> None:
            """Set fields, although the dataclass is frozen."""
            for attribute, value in values.items():
                object.__setattr__(self, attribute, value)

        assign(name=name, doc=doc, choices=tuple(choices), minimum=minimum, maximum=maximum)
        assign(mutable=mutable, protected=protected, secret=secret, hidden=hidden, ours=ours)
        assign(effect=effect and not lacking, lacking=lacking, listed=listed, volatile=volatile)
        assign(multiple=multiple, aliases=tuple(aliases), explicit=explicit, check=check)
        assign(kind=_instance_of(kind), attribute=_as_identifier(name))
        if isinstance(default, str):  # this comes last, since parsing needs the other fields
            default = self.parse([default])
        assign(default=default)

    def parse(self, words: Sequence[str]) -> Any:
        """Return the value that `words` spell.  Raises ValueError with the reason."""
        if self.kind.several and len(words) == 1 and words[0]:  # several words may come as one text, as in CONFIG SET
            words = split_words(words[0])
        value = self.kind.parse(words, self)
        if self.check is not None:
            self.check(value)
        return value

    def read(self, name: str, words: Sequence[str]) -> Any:
        """Return the value of the `words` after `name`, which is the option's name or an alias.  Raises ValueError."""
        return self.parse(words)

    def names_in(self, value: Any) -> list[str]:
        """Return the names that a user had to write to get `value`, for the log."""
        return [self.name]

    def refuse_if_lacking(self, value: Any) -> None:
        """Raise ValueError if `value` asks for a protection that this server does not have."""
        if self.lacking and value != self.default:
            raise ValueError(self.lacking)


class Family(Option):
    """Options whose names have a part that the user chooses, as in rabbitmq.conf.  Together they are one value, a dict.

        Family("listeners.tcp.$name", Address, {"default": 5672}, "Where to listen.")

        listeners.tcp.local = 127.0.0.1:5672       settings.listeners_tcp == {"local": ("127.0.0.1", 5672), "other": ...}
        listeners.tcp.other = 10.0.0.7:5672

    The first member that is given replaces the default ones.  `listeners.tcp = none` leaves no member.  A name may have
    several `$` parts; the members are then called by all of them, with dots between.
    """

    pattern: re.Pattern[str]  # matches the name of a member, with a group for each `$` part
    stem: str  # the name before its last `$` part, such as listeners.tcp

    def __init__(self, name: str, kind: Kind | type[Kind], default: dict[str, Any], doc: str = "", **more: Any) -> None:
        super().__init__(name, Members(_instance_of(kind)), default, doc, multiple=True, **more)
        fixed_parts = [part for part in name.split(".") if not part.startswith("$")]
        stem, _, _ = name.rpartition(".$")
        object.__setattr__(self, "attribute", _as_identifier(".".join(fixed_parts)))
        object.__setattr__(self, "pattern", re.compile(self._matching(r"\."), re.IGNORECASE))
        object.__setattr__(self, "stem", stem)

    def _matching(self, dot: str) -> str:
        """Return a regular expression for the names of members, with `dot` between their parts."""
        return dot.join("(.+)" if part.startswith("$") else part for part in self.name.split("."))

    def read(self, name: str, words: Sequence[str]) -> dict[str, Any]:
        """Return one member with its value, or no member for `stem = none`.  Raises ValueError."""
        if match := self.pattern.fullmatch(name):
            member = ".".join(match.groups())
            return {member: self.parse(words)}
        if list(words) != ["none"]:
            raise ValueError(f"only 'none' is allowed here; to set one member, use {self.name}")
        return {}

    def named_by(self, variable: str) -> str | None:
        """Return the member that an environment variable names, such as LISTENERS_TCP_LOCAL, or None."""
        match = re.fullmatch(self._matching("_"), variable, re.IGNORECASE)
        if match is None:
            return None
        return self._filled([member.lower() for member in match.groups()])

    def names_in(self, value: dict[str, Any]) -> list[str]:
        """Return the full name of each member in `value`, or the stem if it has none."""
        if not value:
            return [self.stem]
        variables = self.name.count("$")
        return [self._filled(member.split(".", maxsplit=variables - 1)) for member in value]

    def _filled(self, members: Sequence[str]) -> str:
        """Return the family's name with `members` in place of its `$` parts."""
        words = iter(members)
        return ".".join(next(words) if part.startswith("$") else part for part in self.name.split("."))


class Table[SettingsType: Settings = Any]:
    """All options of one server, by name and alias, in the order of --help.

    settle    called with the settings at the end of `load`.  It decides what several options mean together: it may change
              values, or raise SettingError
    unknown   the error message for a name that no option has
    view      the class of the settings: a `TypedSettings`, or else `Settings`
    """

    def __init__(
        self,
        options: Iterable[Option],
        settle: Callable[[SettingsType], None] = lambda settings: None,
        unknown: str = "Bad directive or wrong number of arguments",
        view: type[SettingsType] | None = None,
    ) -> None:
        self.view: Callable[[Table[SettingsType]], SettingsType] = view or cast("type[SettingsType]", Settings)
        self.options = list(options)
        self.families = [option for option in self.options if isinstance(option, Family)]
        self.settle = settle
        self.unknown = unknown
        self.named: dict[str, Option] = {}
        attributes = set[str]()
        for option in self.options:
            assert not hasattr(Settings, option.attribute), f"{option.name}: Settings has a method of that name"
            for name in (option.name, *option.aliases):
                assert name.lower() not in self.named, f"{name} occurs twice in the table"
                self.named[name.lower()] = option
            assert option.attribute not in attributes, (
                f"{option.name}: another option has the attribute {option.attribute}"
            )
            attributes.add(option.attribute)

    def find(self, name: str) -> Option | None:
        """Return the option with that name or alias, or else its family, or else None."""
        option = self.named.get(name.lower())
        if option is not None:
            return option

        # If several families match, the one with the longest name wins.
        matching = []
        for family in self.families:
            if family.pattern.fullmatch(name) or family.stem.lower() == name.lower():
                matching.append(family)
        return max(matching, key=lambda family: len(family.name.replace("$", "")), default=None)

    def is_secret(self, name: str) -> bool:
        """Return whether the value of the option with that name must not be shown.

        Kafka's settings for one listener have a prefix, as in `listener.name.internal.plain.sasl.jaas.config`.
        """
        option = self.find(name)
        if option is not None and option.secret:
            return True
        return any(each.secret and name.endswith(f".{each.name}") for each in self.options)

    def named_by(self, variable: str) -> str:
        """Return the option name for an environment variable, which has capitals, and underscores for dots and dashes.

        If no option matches, the variable is returned in lower case.  `load` then reports it as unknown.
        """
        for name in self.named:
            if _as_identifier(name).upper() == variable.upper():
                return name
        for family in self.families:
            member = family.named_by(variable)
            if member is not None:
                return member
        return variable.lower()

    def load(self, *sources: Iterable[Given]) -> SettingsType:
        """Apply all `sources` in order and return the settings.

        Raises SettingError at the first invalid setting, or if the result asks for a protection that this server lacks.
        """
        settings = self.view(self)
        for source in sources:
            for given in source:
                settings._take(given)
        for option in self.options:
            value = getattr(settings, option.attribute)
            try:
                option.refuse_if_lacking(value)
            except ValueError as error:
                shown = "(secret)" if option.secret else option.kind.text(value)
                raise SettingError(option.name, shown, settings.where[option.name], str(error)) from None
        self.settle(settings)
        return settings

    def help_text(self) -> str:
        """Return the text of --help: every option with its value, meaning and default.  Our own options are marked."""
        return "\n".join(_help_for(option) for option in self.options)


def _help_for(option: Option) -> str:
    """Return the lines of --help for one option: its usage, and below that its meaning."""
    value = "|".join(option.choices) if option.choices else option.kind.placeholder
    # `wrap` breaks lines only at spaces, so the bars between choices get spaces for that step.
    spaced = f"  --{option.name} {value}".replace("|", " | ")
    usage = wrap(spaced, HELP_WIDTH, subsequent_indent=" " * 10, break_on_hyphens=False)
    lines = [line.replace(" | ", "|") for line in usage]

    default = option.kind.text(option.default) or "none"
    notes = [f"default {default}"]
    if option.ours:
        notes.append("ours")
    if not option.effect:
        notes.append("refused here" if option.lacking else "no effect here")
    if not option.mutable:
        notes.append("fixed while running")
    meaning = f"{option.doc} ({', '.join(notes)})".strip()
    lines += [HELP_INDENT + line for line in wrap(meaning, HELP_WIDTH - len(HELP_INDENT), break_on_hyphens=False)]
    return "\n".join(lines)


@dataclass
class _Listener:
    """A function to call when one of the attributes `names` changes.  Without names, any change counts."""

    function: Callable[[Any], None]
    names: frozenset[str] = field(default_factory=frozenset)


class Settings:
    """The current values.  Each option is an attribute, with underscores for dashes and dots: `tcp_keepalive`."""

    if TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any: ...
        def __setattr__(self, name: str, value: Any) -> None: ...

    def __init__(self, table: Table) -> None:
        self.table = table
        self.where: dict[str, str] = {}
        """Where the value came from, for each option that was given."""
        self._set_while_running: set[str] = set()
        self._listeners: list[_Listener] = []
        for option in table.options:
            setattr(self, option.attribute, option.default)

    @property
    def without_effect(self) -> list[str]:
        """Options that a user changed from their default, though they change nothing here: for one line in the log."""
        names = []
        for option in self.table.options:
            if option.effect:
                continue
            value = getattr(self, option.attribute)
            if value != option.default:
                names += option.names_in(value)
        return names

    def is_given(self, name: str) -> bool:
        """Return whether the user has named a value for the option, at the start or later.  It may equal the default."""
        return name in self.where or name in self._set_while_running

    def _take(self, given: Given) -> None:
        """Apply one setting from a file, the environment or the command line.  Raises SettingError."""
        option = self.table.find(given.name)
        value = " ".join(given.words)
        if option is None:
            raise UnknownOption(given.name, value, given.where, self.table.unknown)
        before = getattr(self, option.attribute)
        is_repeated = option.multiple and option.name in self.where
        try:
            new = option.read(given.name, given.words)
            new = option.kind.repeat(before, new) if is_repeated else option.kind.amend(before, new)
        except ValueError as error:
            shown = "(secret)" if option.secret else value
            raise SettingError(given.name, shown, given.where, reason_in(error)) from None
        setattr(self, option.attribute, new)
        self.where[option.name] = given.where

    def text(self, name: str) -> str:
        """Return the value of one option as CONFIG GET shows it.  Raises KeyError for a name the table lacks."""
        option = self.table.named[name.lower()]
        return option.kind.text(getattr(self, option.attribute))

    def get(self, *patterns: str) -> list[tuple[str, str]]:
        """Return name and text of every option and alias that matches a pattern (`*`, `?`, `[a-z]`), in table order.

        Case does not matter.  A name without wildcards is returned as the caller spelled it, as in Redis.
        """
        found: dict[str, tuple[str, str]] = {}
        for pattern in patterns:
            has_wildcards = any(wildcard in pattern for wildcard in "*?[")
            if not has_wildcards:
                matches = [pattern] if pattern.lower() in self.table.named else []
            elif pattern.rfind("[") > pattern.rfind("]"):
                matches = []  # no name has a bracket, and fnmatch would take quadratic time for many open ones
            else:
                lowered = pattern.lower().replace("[^", "[!")  # fnmatch negates a set with "!"
                named = self.table.named
                matches = [name for name in named if named[name].listed and fnmatchcase(name, lowered)]
            for name in matches:
                option = self.table.named[name.lower()]
                if not option.hidden:
                    found.setdefault(name.lower(), (name, self.text(name)))
        if len(found) <= 1:  # the usual case, which needs no walk through the table
            return list(found.values())
        return [found[name] for name in self.table.named if name in found]

    def set(self, changes: Mapping[str, str] | Iterable[tuple[str, str]], *, protected: bool = False) -> None:
        """Apply all `changes` or none.  Every text is checked before any value changes; then the listeners are called.

        changes    names and texts; pass pairs if a name that occurs twice must be detected
        protected  whether protected options may change too

        Raises UnknownOption, or a SettingError that names the first invalid change.
        """
        pairs = list(changes.items() if isinstance(changes, Mapping) else changes)
        self._check_names(pairs, protected)
        new: dict[str, Any] = {}  # the values, by attribute
        as_given: dict[str, tuple[str, str]] = {}  # by attribute too: the user's name and text, for an error message
        for name, text in pairs:
            option = self.table.named[name.lower()]
            try:
                value = option.parse([text])
                option.refuse_if_lacking(value)
            except ValueError as error:
                raise SettingError(name, text, "", str(error)) from None
            before = new.get(option.attribute, getattr(self, option.attribute))
            new[option.attribute] = option.kind.amend(before, value)
            as_given[option.attribute] = name, text
        self._apply(new, as_given)

    def _check_names(self, pairs: list[tuple[str, str]], protected: bool) -> None:
        """Raise SettingError unless each option may be set now, and occurs once.  An unknown one is reported first."""
        for name, text in pairs:
            option = self.table.find(name)
            if option is None or option.hidden:
                raise UnknownOption(name, text, "", "unknown option")

        seen = set()
        for name, text in pairs:
            option = self.table.named[name.lower()]
            if not option.mutable:
                raise SettingError(name, text, "", "can't set immutable config")
            if option.protected and not protected:
                raise SettingError(name, text, "", "can't set protected config")
            if name.lower() in seen:
                raise SettingError(name, text, "", "duplicate parameter")
            seen.add(name.lower())

    def _apply(self, new: dict[str, Any], as_given: dict[str, tuple[str, str]]) -> None:
        """Set the `new` values and call the listeners.  If one refuses, restore the old values and raise SettingError."""
        old = {attribute: getattr(self, attribute) for attribute in new}
        volatile = {option.attribute for option in self.table.options if option.volatile}
        changed = [attribute for attribute in new if new[attribute] != old[attribute] or attribute in volatile]
        self.__dict__.update(new)
        set_before = self._set_while_running
        self._set_while_running = set_before | {self.table.named[name.lower()].name for name, _ in as_given.values()}

        called = []
        for listener in self._listeners:
            concerned = [attribute for attribute in changed if not listener.names or attribute in listener.names]
            if not concerned:
                continue
            called.append(listener)
            try:
                listener.function(self)
            except ValueError as error:
                self.__dict__.update(old)
                self._set_while_running = set_before
                for earlier in called:  # the listeners that applied the new values apply the old ones again
                    earlier.function(self)
                name, text = as_given[concerned[0]]
                raise SettingError(name, text, "", str(error)) from None

    def on_change(self, function: Callable[[Self], None], *names: str) -> None:
        """Call `function(settings)` once after each `set` that changes one of `names` (any option, if none are named).

        The function may raise ValueError with a reason.  Then the old values are restored, and the functions called so
        far are called again.
        """
        attributes = frozenset(self.table.named[name.lower()].attribute for name in names)
        self._listeners.append(_Listener(function, attributes))

    def rewrite(self, old_text: str, skipped: Sequence[str] = ()) -> str:
        """Return the configuration file `old_text`, updated to the current values.  See rewrite.py."""
        from serving.rewrite import rewrite

        return rewrite(self, old_text, skipped)


class TypedSettings(Settings):
    """The base of a class that lists a table's settings with their types.  Type checkers accept no other name on it."""

    if TYPE_CHECKING:
        __getattr__: None  # type: ignore[assignment, misc]
        __setattr__: None  # type: ignore[assignment, misc]
