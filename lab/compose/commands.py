"""What the `command` of a service would start.  A command is only read, and never run."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from posixpath import basename

from lab.compose.mounts import Mounts
from lab.compose.variables import ComposeError, interpolate

SERVERS = re.compile(
    r"(redis|valkey)-(server|sentinel)|rabbitmq-server|kafka-server-start(\.sh)?"
    r"|/etc/(confluent|kafka)/docker/run|start-kafka\.sh|(/opt/bitnami/scripts/[\w-]+)?/run\.sh"
)
CLIENTS = re.compile(
    r"(redis|valkey)-cli|rabbitmq(ctl|admin)|\bcub "
    r"|kafka-(topics|configs|console|acls|consumer|producer|mirror)|connect-(standalone|distributed|mirror)"
)
IDLE = re.compile(r"(/\S*/)?(tail -[fF] \S+|sleep \w+|cat|true|(ba)?sh)|.*-c while (true|:); do sleep \w+;? done")
"""The commands that only keep a container alive, so that its tools can be used."""
FILE_CONTENT = re.compile(r"""\$\((?:cat +|< *)("?)([\w./${}-]+)\1\)""")
"""`$(cat FILE)`, with which a command reads a secret."""
_KAFKA_START = re.compile(r"""kafka-server-start(?:\.sh)?["']?[\s\\]+(?:-daemon[\s\\]+)?["']?([\w./-]+)""")
"""The command that starts Kafka, with the path of its properties."""
ENTRY_SCRIPTS = ("docker-entrypoint.sh", "entrypoint.sh", "exec")

WORD = re.compile(r"""(?:'[^']*'|"(?:[^"`\\$]|\$(?!\())*"|[^\s'"`\\;&|<>()#])+""")
"""A word of the shell that runs nothing and redirects nothing."""


def words_of(command: Sequence[str], environment: Mapping[str, str], mounts: Mounts) -> list[str]:
    """Return the program and its arguments.  A `sh -c` is taken away if its script is one plain command."""
    words = list(command)
    while words and basename(words[0]) in ENTRY_SCRIPTS:
        del words[0]
    if len(words) == 3 and basename(words[0]) in ("sh", "bash", "ash") and re.fullmatch(r"-\w*c\w*", words[1]):
        variables = dict(environment)
        script = _with_files_as_variables(words[2].replace("\\\n", "").strip(), variables, mounts)
        if not WORD.sub("", script).strip(" \t"):
            return words_of([each for word in WORD.findall(script) for each in _expanded(word, variables)], {}, mounts)
    return words


def _with_files_as_variables(script: str, variables: dict[str, str], mounts: Mounts) -> str:
    """Return `script` with a new one of `variables` in place of each `$(cat FILE)`.  A shell expands the two alike."""

    def replace(found: re.Match[str]) -> str:
        path = interpolate(found[2], variables)
        is_in_single_quotes = script.count("'", 0, found.start()) % 2
        if is_in_single_quotes or not mounts.exists(path):
            return found[0]
        name = f"MINI_FILE_{found.start()}"
        variables[name] = mounts.text(path).rstrip("\n")
        return f"${{{name}}}"

    return FILE_CONTENT.sub(replace, script)


def _expanded(word: str, environment: Mapping[str, str]) -> list[str]:
    """Return what a shell makes of one word.  Only a word without quotes can become several, or none."""
    parts = re.findall(r"""'([^']*)'|"([^"]*)"|([^'"]+)""", word)
    text = "".join(single + interpolate(double + bare, environment) for single, double, bare in parts)
    return [text] if re.search("['\"]", word) else text.split()


def arguments_of(words: Sequence[str]) -> list[str] | None:
    """Return the arguments that `words` give to the image's server, or None if they run something else."""
    if not words or words[0].startswith("-") or words[0].endswith(".conf"):
        return list(words)
    return list(words[1:]) if SERVERS.fullmatch(words[0]) or SERVERS.fullmatch(basename(words[0])) else None


def script_of(words: Sequence[str], mounts: Mounts, without: Sequence[str] = ()) -> str:
    """Return a command, followed by the mounted files that it names, except those of `without`.  Comments are left out."""
    script = " ".join(words)
    for path in re.findall(r"[\w.-]*/[\w./-]+|[\w.-]+\.sh\b", script):
        if path in without:
            continue
        with suppress(ComposeError):  # it is no mounted file
            script += f"\n{mounts.text(path)}"
    return re.sub(r"(?m)^\s*#.*", "", script)


def properties_files_of(words: Sequence[str], mounts: Mounts) -> list[str]:
    """Return the paths of the mounted files with which a script starts Kafka.  A command that is no script has none."""
    if arguments_of(words) is not None:
        return []
    paths = dict.fromkeys(_KAFKA_START.findall(script_of(words, mounts)))
    return [path for path in paths if mounts.exists(path)]


def is_client(words: Sequence[str]) -> bool:
    """Return whether `words` only run a client, as a service does that creates topics, or run nothing."""
    script = " ".join(words)
    return bool(CLIENTS.search(script) or IDLE.fullmatch(script)) and not SERVERS.search(script)
