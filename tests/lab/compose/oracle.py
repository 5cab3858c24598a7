"""Small projects, and a recorder of what Docker Compose makes of them.  `docker-compose config` needs no engine.

    python -m tests.lab.compose.oracle PATH_OF_DOCKER_COMPOSE

oracle.json has the answers of Compose 5.5.1, from conda-forge.  An answer is null if Compose refuses the project.
"""

import json
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

ANSWERS = Path(__file__).with_name("oracle.json")


class Case(NamedTuple):
    """A project.  Its files are written in Latin-1."""

    compose: str | None  # the text of compose.yaml
    others: Mapping = {}
    outer: Mapping = {}  # the environment
    files: tuple = ()  # --file
    env_files: tuple = ()  # --env-file
    folder: str = "."  # where the command is typed

    def write(self, parent):
        """Create the files, and return the folder in which the command is typed."""
        project = parent / "My Shop.2"
        for name, text in {"compose.yaml": self.compose, **self.others}.items():
            if text is not None:
                (project / name).parent.mkdir(parents=True, exist_ok=True)
                (project / name).write_bytes(text.encode("latin-1"))
        return project / self.folder


def app(*lines):
    return "services:\n  app:\n    image: x\n" + "".join(f"    {line}\n" for line in lines)


def env_file(text, *lines):
    return Case(app("env_file: a.env", *lines), {"a.env": text, ".env": "DOT=dot"}, {"OUTER": "outer"})


def override(first, second, others=()):
    return Case(app(*first), {"compose.override.yaml": app(*second), **dict(others)})


SHOWS = app("environment: {A: '${A-}', B: '${B-}', C: '${C-}'}")
NAME = app("environment: {A: $COMPOSE_PROJECT_NAME}")
TWO_ENVS = {".env": "A=top\nB=top", "sub/.env": "B=sub\nC=sub$A"}
SUB = {**TWO_ENVS, "sub/c.yaml": SHOWS, "x.env": "C=x$A", "y.env": "B=y$C"}
PROFILES = app() + "  more: {image: x, profiles: [p]}\n"

CASES = {
    # Where variables come from
    "the environment wins over .env": Case(SHOWS, {".env": "A=1\nB=$A"}, {"A": "outer"}),
    "COMPOSE_FILE in .env": Case(None, SUB | {".env": "COMPOSE_FILE=sub/c.yaml\nA=top\nB=top"}),
    "COMPOSE_FILE outside": Case(None, SUB, {"COMPOSE_FILE": "sub/c.yaml"}),
    "COMPOSE_PATH_SEPARATOR": Case(
        app(), SUB, {"COMPOSE_FILE": "compose.yaml,sub/c.yaml", "COMPOSE_PATH_SEPARATOR": ","}
    ),
    "--file in another folder": Case(None, SUB, files=("sub/c.yaml",)),
    "typed in a subfolder": Case(SHOWS, TWO_ENVS, folder="sub"),
    "--env-file": Case(SHOWS, SUB, env_files=("x.env", "y.env")),
    "--env-file twice with one name": Case(SHOWS, SUB, env_files=(".env", "sub/.env")),
    "--env-file is missing": Case(SHOWS, env_files=("x.env",)),
    "--env-file has COMPOSE_FILE": Case(None, SUB | {"x.env": "COMPOSE_FILE=sub/c.yaml"}, env_files=("x.env",)),
    "COMPOSE_ENV_FILES": Case(SHOWS, SUB, {"COMPOSE_ENV_FILES": "x.env,y.env"}),
    "COMPOSE_ENV_FILES in .env": Case(SHOWS, SUB | {".env": "COMPOSE_ENV_FILES=x.env\nA=top"}),
    "COMPOSE_DISABLE_ENV_FILE": Case(SHOWS, SUB, {"COMPOSE_DISABLE_ENV_FILE": "1"}),
    "COMPOSE_DISABLE_ENV_FILE is false": Case(SHOWS, SUB, {"COMPOSE_DISABLE_ENV_FILE": "false"}),
    "COMPOSE_PROFILES": Case(PROFILES, {".env": "COMPOSE_PROFILES=o, p"}),
    "no profile": Case(PROFILES),
    "the project is named after its folder": Case(NAME),
    "the project has a name": Case("name: ${N:-store}\n" + NAME),
    "the project is named outside": Case("name: store\n" + NAME, outer={"COMPOSE_PROJECT_NAME": "outer"}),
    "a Latin-1 comment in .env": Case(SHOWS, {".env": "# caf\xe9\nA=1"}),
    # include and extends
    "include": Case("include: [sub/c.yaml]", SUB),
    "include with env_file": Case("include: [{path: sub/c.yaml, env_file: x.env}]", SUB),
    "include with project_directory": Case(
        "include: [{path: c.yaml, project_directory: sub}]",
        {**TWO_ENVS, "c.yaml": SHOWS + "    env_file: a.env", "sub/a.env": "D=sub", "a.env": "D=top"},
    ),
    "an included service reads its own .env": Case(
        "include: [sub/c.yaml]",
        {**TWO_ENVS, "sub/c.yaml": app("environment: [C]", "env_file: a.env"), "sub/a.env": "D=$C"},
    ),
    "extends": Case(
        app("extends: {file: sub/c.yaml, service: app}", "environment: [B=own]", "ports: ['2:2']"),
        {**TWO_ENVS, "sub/c.yaml": SHOWS + "    ports: ['1:1']\n    env_file: a.env", "sub/a.env": "D=1"},
    ),
    # A service's env_file
    "bare names": env_file("OUTER\nDOT\nNOWHERE\n"),
    "references": env_file("A=$OUTER $DOT $OWN\nB=$A", "environment: {OWN: own}"),
    "a name that is set everywhere": env_file(
        "OUTER=file\nOWN=file\nA=$OUTER $OWN $DOT", "environment: {OWN: own, DOT: own}"
    ),
    "environment without a value": env_file("A=file\nB=file\nOUTER=file", "environment: {A: null, B: '', OUTER: null}"),
    "quotes": env_file(
        "A='$DOT \\n \\' #'\nB=\"$DOT \\n \\\" \\$DOT \\\\ \\q\"\nC=a\\nb 'c'\nD=\"two\nlines\" # comment"
    ),
    "rare escapes": env_file('A="\\a\\b\\f\\v\\t\\r"\nB="\\0101"\nC=\'a\\\\b\''),
    "comments and spaces": env_file("A=1 # c\nB=1#c\nC=1\t# c\n  D = 1  \nexport E=1\nF: 1\nG= # c\nH=#c\na.b-c[0]=1"),
    "dollar signs": env_file("A=a$$b\nB=a$\nC=$1a\nD=\\$DOT\nE=${NO:-${DOT}}"),
    "an open quote": env_file("A='open"),
    "an earlier file": Case(app("env_file: [a.env, b.env]"), {"a.env": "A=a\nB=a", "b.env": "C=$A\nB=b\nD=$B"}),
    "format raw": Case(
        app("env_file: [{path: a.env, format: raw}]"),
        {"a.env": "# c\nA='$B' # c \n\n  B=\"\nOUTER\nNO\n"},
        {"OUTER": "o"},
    ),
    "an optional file": Case(app("env_file: [{path: a.env, required: false}]")),
    "a missing file": Case(app("env_file: a.env")),
    # YAML
    "tabs": Case(
        app("command: a\tb\t# c", "environment:\t", "  A:\t1\t", "  B: 'x\t# y:\t'\t# c", "ports:", "  - 1:1\t")
    ),
    "tabs in a block": Case(app("environment:", "  A: |", "    a:\tb\t# c", "    \td\t", "  B: x\ty\t")),
    **{
        f"a block {header} that begins with a line of spaces": Case(
            app("environment:", f"  A: {header}", "", "  ", "    a |", "     ", "      b", "  B: x\ty")
        )
        for header in (">", "|-", "|+ # comment", "|2", ">2-", ">-1 # comment")
    },
    "a block whose first line has too many spaces": Case(app("command: >", "    ", "  a")),
    "a block of only spaces": Case(app("environment:", "  A: |", "", "     ", "  B: b")),
    "a tab as indentation": Case("services:\n\tapp: {image: x}"),
    "several documents": Case(app("environment: [A=1, B=1]") + "---\n" + app("environment: [B=2]")),
    "an override with only comments": Case(app(), {"compose.override.yaml": "# nothing\n"}),
    "booleans": Case(app("environment: {A: True, B: no, C: on, D: FALSE, E: 'True', F: ~}")),
    "integers": Case(
        app("environment: {A: 010, B: 0x1F, C: 1_000, D: +1, E: 0o17, F: 089, G: 22:22, H: '010', I: 0b11}")
    ),
    "floats": Case(app("environment: {A: 3.10, B: 1.0, C: 1e3, D: .5, E: 1.2.3, F: 0.00001, G: 12345678.5, H: 1e21}")),
    "a long number": Case(app("environment: {A: 12345678901234567890, B: 123456789012345678901234}")),
    "large floats": Case(app("environment: {A: 123456.7, B: 1000000.0, C: 0.0, D: 0.0001, E: 123e456}")),
    "dates": Case(app("environment: {A: 2020-01-02, B: 2020-01-02T03:04:05Z}")),
    "anchors": Case("x-a: &a {A: a, B: a}\nx-b: &b {B: b, C: b}\n" + app("environment: {<<: [*a, *b], A: own}")),
    "a mapping in a list of variables": Case(app("environment:", "  - A: b")),
    "interpolation": Case(
        app("environment: ['A=${E:-d} ${E-d} ${E+o} ${E:+o} $$E $ ${N:-{x}}', '$K=1']"), outer={"E": "", "K": "B"}
    ),
    "a required variable": Case(app("environment: ['A=${N:?}']")),
    # Commands, ports and merges
    "a command with quotes": Case(app("command: a 'b c' \"d \\\" e\" f\\ g '' h#i")),
    "a command with a backslash in double quotes": Case(app(r'command: redis-server --requirepass "pa\$$s"')),
    "a command with a variable for its shell": Case(app(r'command: sh -c "redis-server --requirepass \$$PW"')),
    "a command with escapes": Case(app(r"""command: a\tb "c\nd\\" 'e\n\' \'f "it's" x""y "" \q""")),
    "a command that ends with a backslash": Case(app("command: a b\\")),
    "a command with an open double quote": Case(app('command: a "b')),
    "a command with an open quote": Case(app("command: a it's")),
    "ports": Case(app("ports: [1, '2:3', '127.0.0.1:4:5', '6-7:8-9', '10:10/udp', '[::1]:11:12', '127.0.0.1::13']")),
    "ports in the long form": Case(app("ports: [{target: 1, published: 2}, {target: 3}, '${N-}:4']")),
    "ports are joined": override(["ports: ['1:1']"], ["ports: ['2:1', '1:1']"]),
    "!override and !reset": override(
        ["ports: ['1:1']", "environment: [A=1]"], ["ports: !override ['2:1']", "environment: !reset {}"]
    ),
    "one variable is reset": override(["environment: {A: 1, B: 1}"], ["environment: {A: !reset null}"]),
    "variables are merged": override(["environment: [A=1, B=1, C=1]"], ["environment: {B: 2, C: null}"]),
    "a command is replaced": override(["command: [a, b]"], ["command: c"]),
    "a command is replaced by null": override(["command: [a, b]"], ["command: null"]),
    "env_files are joined": override(
        ["env_file: [a.env, b.env]"], ["env_file: a.env"], {"a.env": "A=a", "b.env": "A=b"}
    ),
}


def answer_of(program, case):
    """Return the variables, the TCP ports and the command of each service that Compose would start."""
    options = [*(f"--file={each}" for each in case.files), *(f"--env-file={each}" for each in case.env_files)]
    with tempfile.TemporaryDirectory() as parent:
        command = [program, *options, "config", "--format=json"]
        done = subprocess.run(command, cwd=case.write(Path(parent)), env=case.outer, capture_output=True, text=True)
    if done.returncode:
        return None
    services = json.loads(done.stdout.replace("$$", "$"))["services"]
    return {name: summary_of(service) for name, service in services.items()}


def summary_of(service):
    ports = [each for each in service.get("ports", ()) if each["protocol"] == "tcp"]
    return {
        "environment": {name: value for name, value in service.get("environment", {}).items() if value is not None},
        "ports": [[each["target"], int(each.get("published", 0))] for each in ports],
        "command": service["command"] or [],
    }


if __name__ == "__main__":
    lines = [f"{json.dumps(name)}: {json.dumps(answer_of(sys.argv[1], case))}" for name, case in CASES.items()]
    ANSWERS.write_text("{\n" + ",\n".join(lines) + "\n}\n")
