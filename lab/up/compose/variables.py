"""The variables of a compose file: `${NAME:-default}` in its values, and the files that set them, such as `.env`.

Source: the Compose specification, "Interpolation"; Docker's manual, "Syntax for environment files".
"""

import re
from collections.abc import Callable, Mapping
from pathlib import Path

from serving.readers import lines_of

TEXT_MAX = 1_000_000
"""The most characters of a file or a value.  Variables that refer to each other can double a value in each line."""

REFERENCE = re.compile(r"\$(?:(\$)|([A-Za-z_]\w*)|\{([A-Za-z_]\w*)(\}|:?[-?+])|\{)", re.ASCII)
ASSIGNMENT = re.compile(
    r"(?:export[ \t]+)?([^\s=:#]+)[ \t]*"
    r"""(?:[=:][ \t]*(?:'((?:\\.|[^'\\])*)'|"((?:\\.|[^"\\])*)"|(?!['" \t])([^\n]*))|$)[^\n]*""",
    re.DOTALL | re.MULTILINE,
)
"""A name, and a value in single quotes, in double quotes or without any."""
BETWEEN_ASSIGNMENTS = re.compile(r"(?:\s|#.*)*")
ESCAPES = {"n": "\n", "r": "\r", "t": "\t", "\\": "\\", '"': '"', "$": "$$"}


class ComposeError(Exception):
    """A compose file cannot be read or honoured.  The text has a line for each reason."""


def read_text(path: Path) -> str:
    """Return the text of a file, with line feeds for all line ends.  Raises ComposeError."""
    try:
        with path.open("rb") as file:
            content = file.read(TEXT_MAX + 1)
        if len(content) > TEXT_MAX:
            raise ComposeError(f"{path}: is larger than {TEXT_MAX} bytes")
        return "\n".join(
            lines_of(content.decode("utf-16" if content[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig"))
        )
    except OSError as error:
        raise ComposeError(f"{path}: {error.strerror}") from None
    except ValueError:
        raise ComposeError(f"{path}: is not text in UTF-8: save it in that encoding") from None


def interpolate(text: str, variables: Mapping[str, str], on_unset: Callable[[str], None] = lambda name: None) -> str:
    """Return `text` with its variables filled in.  `on_unset` gets each name that has no value.  Raises ComposeError."""
    result, position = "", 0
    while found := REFERENCE.search(text, position):
        result, position = result + text[position : found.start()], found.end()
        name, operator = found[2] or found[3], found[4] or "}"
        if found[1]:
            result += "$"
        elif not name:
            raise ComposeError(f"cannot read {text[found.start() :][:40]!r}: write ${{NAME}}, or $$ for a dollar sign")
        elif operator == "}":
            if name not in variables:
                on_unset(name)
            result += variables.get(name, "")
        else:
            end = _closing_brace(text, position)
            argument, position = text[position:end], end + 1
            is_set = bool(variables.get(name)) if operator[0] == ":" else name in variables
            if operator[-1] == "?" and not is_set:
                raise ComposeError(f"the variable {name} is required: {argument or 'set it'}")
            uses_argument = is_set == (operator[-1] == "+")
            result += interpolate(argument, variables, on_unset) if uses_argument else variables.get(name, "")
        if len(result) > TEXT_MAX:
            raise ComposeError(f"a value grows beyond {TEXT_MAX} characters")
    return result + text[position:]


def _closing_brace(text: str, start: int) -> int:
    """Return the position of the brace that closes a reference.  A default may contain further references."""
    depth = 1
    for position in range(start, len(text)):
        depth += {"{": 1, "}": -1}.get(text[position], 0)
        if not depth:
            return position
    raise ComposeError("a ${ is not closed")


def read_env_file(path: Path, outer: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of a file.  Its values may refer to `outer` and to earlier lines.  Raises ComposeError."""
    text, position = read_text(path), 0
    found: dict[str, str] = {}
    known = dict(outer)
    while (gap := BETWEEN_ASSIGNMENTS.match(text, position)) and gap.end() < len(text):
        if not (line := ASSIGNMENT.match(text, gap.end())):
            number = text.count("\n", 0, gap.end()) + 1
            raise ComposeError(f"{path}, line {number}: expected NAME=value, with all quotes closed")
        (name, single, double, bare), position = line.groups(), line.end()
        if single is not None:
            found[name] = single.replace("\\'", "'")
        elif double is not None:
            found[name] = interpolate(re.sub(r"\\(.)", lambda each: ESCAPES.get(each[1], each[0]), double), known)
        elif bare is not None:
            found[name] = interpolate(bare.partition(" #")[0].strip(), known)
        if name in found and name not in outer:
            known[name] = found[name]
    return found


def dot_env(folder: Path, outer: Mapping[str, str]) -> dict[str, str]:
    """Return `outer`, and the further variables of the `.env` in `folder`.  Raises ComposeError."""
    return {**(read_env_file(folder / ".env", outer) if (folder / ".env").is_file() else {}), **outer}
