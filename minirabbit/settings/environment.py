"""RabbitMQ's own ways to take settings from the environment: its variables, and `$(NAME)` in rabbitmq.conf.

    default_pass = $(PASS)                 the value of the setting or variable PASS
    default_pass = $(< /run/secrets/pw)    the content of that file
    RABBITMQ_DEFAULT_PASS=secret           wins over all files

The last value wins:  files, then RABBITMQ_*, then MINI_RABBIT_*, then arguments.

No variable that begins with RABBITMQ_ is ignored in silence.  It takes effect, or it refuses the start because a
protection (a password, TLS or a limit) would be missing, or the log names it as without effect.

Source: https://www.rabbitmq.com/docs/configure; RabbitMQ 3.13, `rabbit_env.erl` and `cuttlefish_generator.erl`.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from posixpath import normpath, split

from durable.disk import Disk
from minirabbit.settings.options import OPTIONS
from serving.config import Given, SettingError
from serving.kinds import Text

SETTINGS = {
    "RABBITMQ_DEFAULT_USER": "default_user",
    "RABBITMQ_DEFAULT_PASS": "default_pass",
    "RABBITMQ_DEFAULT_VHOST": "default_vhost",
}
"""The variables that stand for a setting."""

CONFIG_FILE = "RABBITMQ_CONFIG_FILE"
CONFIG_FILES = "RABBITMQ_CONFIG_FILES"
ADDRESS = "RABBITMQ_NODE_IP_ADDRESS"

ERLANG_TERMS = "settings in Erlang's own format are not read here: write them into rabbitmq.conf"
LACKING = {
    r"RABBITMQ_DEFAULT_(USER|PASS)_FILE=": "name the file in rabbitmq.conf, as in `default_pass = $(< /path)`",
    r"RABBITMQ_(MANAGEMENT_)?SSL_(CERTFILE|KEYFILE)=": "TLS is set up in rabbitmq.conf: see ssl_options and management.ssl",
    r"RABBITMQ_VM_MEMORY_HIGH_WATERMARK=": "write vm_memory_high_watermark.relative or .absolute into rabbitmq.conf",
    # For example: RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-rabbit channel_max 100"
    r"RABBITMQ_SERVER_\w+_ARGS=.*-rabbit\w* +(default_|auth_|ssl_|loopback_|load_def|tcp_listeners|\w+_max\b)": ERLANG_TERMS,
}
"""Variables that ask for a protection and are not read here: a pattern for `NAME=value`, and the remedy."""

LACKING_FILES = {
    "RABBITMQ_ADVANCED_CONFIG_FILE": (r"^[^%\n]*\{", ERLANG_TERMS),  # an Erlang tuple outside of a % comment
    "RABBITMQ_CONF_ENV_FILE": (
        r"^[^#\n]*(DEFAULT_(USER|PASS)|CONFIG_FILES?|NODE_IP_ADDRESS)=",  # outside of a comment
        "this shell script is not run here: set its variables in the environment",
    ),
}
"""Variables that name a file which is not read here: a pattern for the lines that may protect something, and the remedy."""

REFERENCE = re.compile(r"\$\( *([A-Za-z_][\w.-]*) *\)")  # $(NAME)
FILE_REFERENCE = re.compile(r"\$\(< *(.+?) *\)")  # $(< /path)


# -- which files are read -------------------------------------------------------------------------------------------------


def config_files(disk: Disk, path: str | None, environment: Mapping[str, str]) -> list[str]:
    """Return the settings files in the order in which they are read.  Raises SettingError.

    path   the file that the arguments name, or a folder such as conf.d, which stands for its `*.conf` files
    """
    paths = [*files_named_by(disk, CONFIG_FILE, environment), *files_named_by(disk, CONFIG_FILES, environment)]
    if path:
        paths += matching_files(disk, path, "*.conf") if is_folder(disk, path) else [path]
    return list(dict.fromkeys(map(normpath, paths)))  # each file only once


def files_named_by(disk: Disk, variable: str, environment: Mapping[str, str]) -> list[str]:
    """Return the existing files that RABBITMQ_CONFIG_FILE or RABBITMQ_CONFIG_FILES names.  Raises SettingError."""
    value = environment.get(variable)
    if not value:
        return []
    if variable == CONFIG_FILES:
        if is_folder(disk, value):
            return matching_files(disk, value, "*")
        folder, pattern = split(value)
        return matching_files(disk, folder, pattern)
    for path in (value, f"{value}.config", f"{value}.conf"):  # the ending may be left out
        if disk.exists(path) and not is_folder(disk, path):
            if path.endswith(".config"):
                raise SettingError(path, "", variable, ERLANG_TERMS)
            return [path]
    return []


def matching_files(disk: Disk, folder: str, pattern: str) -> list[str]:
    """Return the sorted paths of the files in `folder` whose names match.  Raises OSError if it may not be read."""
    folder = folder or "."
    if not is_folder(disk, folder):
        return []
    visible = [name for name in disk.listdir(folder) if not name.startswith(".")]
    paths = [f"{folder}/{name}" for name in visible if fnmatchcase(name, pattern)]
    return [path for path in paths if not is_folder(disk, path)]


def is_folder(disk: Disk, path: str) -> bool:
    """Return whether `path` is a folder.  Raises OSError if it may not be read."""
    try:
        disk.listdir(path)
    except FileNotFoundError, NotADirectoryError:
        return False
    return True


# -- what the variables change --------------------------------------------------------------------------------------------


def with_variables(disk: Disk, from_files: Iterable[Given], environment: Mapping[str, str]) -> Iterator[Given]:
    """Yield the settings of the files with their references filled in, and then those of RabbitMQ's variables.

    Raises SettingError.  As in RabbitMQ, an empty variable counts as not set.
    """
    lines = list(from_files)
    written = {line.name: line.words[0] for line in lines}
    used = {variable for variable in (CONFIG_FILE, CONFIG_FILES) if files_named_by(disk, variable, environment)}
    for line in lines:
        value = filled_in(disk, line, written, environment)
        if line.name.startswith("listeners.tcp.") and value.isdecimal() and environment.get(ADDRESS):
            value = f"{environment[ADDRESS]}:{value}"  # a port alone would listen on every address
            used.add(ADDRESS)
        yield line._replace(words=[value])

    for variable, value in sorted(environment.items()):
        if variable in SETTINGS and value:
            yield Given(SETTINGS[variable], [value], variable)
        elif variable.startswith("RABBITMQ_") and value and variable not in used:
            refuse_if_protecting(disk, variable, value)
            yield Given(f"environment.{variable}", [""], variable)  # the log names it; the value may be a secret


def refuse_if_protecting(disk: Disk, variable: str, value: str) -> None:
    """Raise SettingError if a variable that has no effect here asks for a protection."""
    for pattern, remedy in LACKING.items():
        if re.match(pattern, f"{variable}={value}", re.DOTALL):
            raise SettingError("", "", variable, f"{remedy}, and unset this variable")
    if variable in LACKING_FILES and disk.exists(value):
        pattern, remedy = LACKING_FILES[variable]
        if re.search(pattern, disk.read(value).decode(errors="replace"), re.MULTILINE):
            raise SettingError(value, "", variable, f"{remedy}, and unset this variable")


def filled_in(disk: Disk, line: Given, written: Mapping[str, str], environment: Mapping[str, str]) -> str:
    """Return the value of a line with its references replaced.  Raises SettingError.

    written   the values of all lines by name.  A setting wins over a variable of the same name.
    """

    def fill(value: str, path: tuple[str, ...]) -> str:
        """Fill in one value.  `path` holds the settings that refer to it, so that a cycle ends."""
        if file := FILE_REFERENCE.fullmatch(value):
            return content_of(disk, file[1], line)
        return REFERENCE.sub(lambda reference: look_up(reference, path), value)

    def look_up(reference: re.Match[str], path: tuple[str, ...]) -> str:
        name = reference[1]
        if name in written and name not in path:
            return fill(written[name], (*path, name))
        if name in environment:
            return environment[name]
        if may_stay_unfilled(line.name):
            return reference[0]  # `start_warnings` (starting.py) reports it
        remedy = f"set the variable {name}, or write the value itself"
        raise SettingError(line.name, "", line.where, f"{reference[0]} names no setting and no variable: {remedy}")

    return fill(line.words[0], (line.name,))


def may_stay_unfilled(setting: str) -> bool:
    """Return whether the server can start with the text `$(NAME)` in a setting.  It must never become a login."""
    option = OPTIONS.find(setting)
    if option is None or not option.effect:
        return True
    return type(option.kind) is Text and not option.secret and not option.name.startswith("default_")


def content_of(disk: Disk, path: str, line: Given) -> str:
    """Return the text of the file in `$(< path)`, without its last line end.  Raises SettingError."""
    if not path.startswith("/"):
        raise SettingError(line.name, "", line.where, f"write the whole path of {path!r}, beginning with /")
    try:
        return disk.read(path).decode("utf-8", "surrogateescape").removesuffix("\n").removesuffix("\r")
    except OSError as error:
        raise SettingError(line.name, "", line.where, f"cannot read {path!r}: {error.strerror}") from None
