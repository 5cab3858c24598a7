"""Parsing settings files in TOML and JSON, so that each mistake gets one clear message, and writing valid JSON.

Python's parsers raise RecursionError for deep nesting, and a ValueError about `sys` for a huge number.  What they just
accept then fails in the code that walks or prints it.  So a document has limits, far beyond those of any real one.

ratelimit/config/toml_reading.py does the same, because that library must work without this package.
"""

import json
import re
import unicodedata
from collections.abc import Callable
from typing import Any

DEPTH_MAX = 100
DIGITS_MAX = 300  # a float holds such a number, and Python prints it
TOO_DEEP = f"tables or lists are nested more than {DEPTH_MAX} deep"
TOO_LONG = f"a number has more than {DIGITS_MAX} digits"
FENCE = "this line is a fence of Markdown; delete it, and the other one"


def is_fence(line: str) -> bool:
    """Return whether `line` begins or ends a block of code in Markdown.  Text that is copied from a page may have those."""
    return line.lstrip().startswith(("```", "~~~"))


def parse_toml(text: str) -> Any:
    """Return the document in a TOML text.  Raises ValueError with the reason."""
    import tomllib  # late, since most servers read no TOML

    try:
        return _within_limits(lambda: tomllib.loads(text))
    except tomllib.TOMLDecodeError as error:
        message = str(error)
        position = re.search(r"line (?P<line>\d+), column (?P<column>\d+)\)$", message)
        if position:
            message += _hint(text, int(position["line"]), int(position["column"]))
        raise ValueError(message) from None


def parse_json(content: bytes) -> Any:
    """Return the document in a JSON file.  Raises ValueError with the reason."""
    try:
        return _within_limits(lambda: json.loads(content))
    except json.JSONDecodeError as error:
        raise ValueError(f"{error}{_hint(error.doc, error.lineno, error.colno)}") from None


def dump_json(value: object, default: Callable[[object], object], separators: tuple[str, str] | None = None) -> str:
    """Return `value` as JSON.  That has no NaN and no infinity, so they become the texts "NaN", "Infinity" and "-Infinity".

    default   converts a value for which JSON has no type
    """
    try:
        return json.dumps(value, default=default, separators=separators, ensure_ascii=False, allow_nan=False)
    except ValueError:
        # Python writes these numbers as bare words, and hands each such word to `parse_constant` when it reads them.
        with_texts = json.loads(json.dumps(value, default=default), parse_constant=str)
        return json.dumps(with_texts, separators=separators, ensure_ascii=False)


def _hint(text: str, line_number: int, column: int) -> str:
    """Return what to add to a syntax error that points at a fence, or at a character that only looks right."""
    line = text.split("\n")[line_number - 1]
    if is_fence(line):
        return f": {FENCE}"
    found = line[column - 1 : column]
    return "" if found.isascii() else f": the character there is {unicodedata.name(found, ascii(found))}"


def _within_limits(parse: Callable[[], Any]) -> Any:
    """Return what `parse` returns.  Raises ValueError if that is nested too deeply, or has too long a number."""
    try:
        document = parse()
    except RecursionError:
        raise ValueError(TOO_DEEP) from None
    except ValueError as error:
        if reason_in(error) != TOO_LONG:
            raise
        raise ValueError(TOO_LONG) from None

    # Walk through the document, one level after the other.
    level = [document]
    for _ in range(DEPTH_MAX):
        next_level: list[Any] = []
        for value in level:
            if isinstance(value, dict):
                next_level.extend(value.values())
            elif isinstance(value, list):
                next_level.extend(value)
            elif isinstance(value, int) and abs(value) >= 10**DIGITS_MAX:
                raise ValueError(TOO_LONG)
        if not next_level:
            return document
        level = next_level
    raise ValueError(TOO_DEEP)


def reason_in(error: ValueError) -> str:
    """Return the text of `error`.  Python's own text for a huge number gives advice to a programmer, and is replaced."""
    return TOO_LONG if "set_int_max_str_digits" in str(error) else str(error)
