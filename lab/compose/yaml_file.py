"""One YAML file as dicts, lists and texts.

The library parses YAML 1.2, in which `no` and `22:22` are texts.  This module builds the values itself, so that it can
count what the anchors expand to: nine lines with nine aliases each would otherwise fill the memory.
"""

import re
from contextlib import suppress
from decimal import Decimal
from pathlib import Path
from typing import Any, NamedTuple

from ruamel.yaml import YAML, MappingNode, Node, ScalarNode
from ruamel.yaml.error import YAMLError
from ruamel.yaml.reader import Reader, ReaderError
from ruamel.yaml.scanner import Scanner
from ruamel.yaml.tokens import ScalarToken

from lab.compose.variables import ComposeError, read_text

SIZE_MAX = 2_000_000
NODE_SIZE = 20
"""A file may expand to SIZE_MAX characters.  Each value counts as NODE_SIZE more than its text."""

KeyPath = tuple[str, ...]


class Document(NamedTuple):
    """One document of a file.  Compose merges each like a further file."""

    content: Any  # numbers stay texts
    replaced: list[KeyPath]  # the keys with the tag `!reset` or `!override`, where earlier values do not count


class YamlFile:
    """The `documents` of a file that are not empty.  Raises ComposeError."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.documents: list[Document] = []
        self._size = 0
        self._text = read_text(path, _decode)
        yaml = _new_parser()
        yaml.composer.warn_double_anchors = False
        try:
            for root in yaml.compose_all(_without_separating_tabs(self._text)):
                self._replaced: list[KeyPath] = []
                content = self._value(root, ())
                if content is not None:
                    self.documents.append(Document(content, self._replaced))
        except YAMLError as error:
            mark = getattr(error, "problem_mark", None)
            where = f"{path}, line {mark.line + 1}" if mark else path
            problem = getattr(error, "problem", None) or str(error).splitlines()[0]
            problem = re.sub(r"(?<=undefined alias) .*", "", problem)  # it may be a password that begins with a star
            raise ComposeError(f"{where}: {problem}") from None
        except RecursionError:
            raise ComposeError(f"{path}: an anchor contains itself, or the values are nested too deeply") from None

    def _value(self, node: Node, key_path: KeyPath) -> Any:
        self._size += NODE_SIZE + len(node.value)
        if self._size > SIZE_MAX:
            raise ComposeError(f"{self.path}: its anchors expand to more than {SIZE_MAX} characters")
        if isinstance(node, MappingNode):
            return self._mapping(node, key_path)
        if not isinstance(node, ScalarNode):
            return [self._value(each, key_path) for each in node.value]
        return self._scalar(node, key_path)

    def _scalar(self, node: ScalarNode, key_path: KeyPath) -> str | None:
        kind = str(node.tag).rpartition(":")[2]
        text: str = node.value
        if kind == "null":
            return None
        if kind == "bool":
            return text.lower()
        if kind in ("int", "float", "timestamp") and key_path[2:-1] == ("environment",):
            return _as_go_prints(text)
        written = self._text[node.start_mark.index : node.end_mark.index]
        return written if written.replace("\t", " ") == text else text  # a text without quotes gets its tabs back

    def _mapping(self, node: Node, key_path: KeyPath) -> dict[str, Any]:
        """Return a mapping.  Its own keys win over those that `<<` brings, and of these the first one wins."""
        own: dict[str, Any] = {}
        inherited: dict[str, Any] = {}
        for key, value in node.value:
            where = f"{self.path}, line {key.start_mark.line + 1}"
            name = str(self._value(key, key_path))
            if name == "<<":
                others = self._value(value, key_path)
                if not isinstance(others, list):
                    others = [others]
                for other in others:
                    if not isinstance(other, dict):
                        raise ComposeError(f"{where}: << needs a mapping, or a list of them")
                    inherited = other | inherited
            elif name in own:
                raise ComposeError(f"{where}: {name} occurs twice")
            else:
                if value.tag in ("!reset", "!override"):
                    self._replaced.append((*key_path, name))
                if value.tag != "!reset":
                    own[name] = self._value(value, (*key_path, name))
        return inherited | own


def _decode(data: bytes) -> str:
    """Decode a file with the library's reader, since YAML may be UTF-16 too.  Raises ValueError."""
    try:
        text: str = Reader(data).prefix(len(data))
    except ReaderError as error:
        raise ValueError(f"is not text in UTF-8 at position {error.position}: save it as UTF-8") from None
    return text.removeprefix("\N{BYTE ORDER MARK}").removesuffix("\0")  # the reader ends a text with a zero


class _Scanner(Scanner):
    """The library's scanner, which here also takes a block whose first line has only a few spaces, as YAML allows."""

    def scan_block_scalar_indentation(self) -> tuple[list[str], int, Any]:
        """Skip the blank lines at the start of a block.  Return their line ends, the block's indentation, and its start."""
        line_ends = []
        indentation = 0
        start = self.reader.get_mark()
        while self.reader.peek() in " \r\n":
            if self.reader.peek() == " ":
                self.reader.forward()
                indentation = max(indentation, self.reader.column)
            else:
                line_ends.append(self.scan_line_break())
                start = self.reader.get_mark()
        return line_ends, indentation, start


def _new_parser() -> YAML:
    yaml = YAML(typ="safe", pure=True)
    yaml.Scanner = _Scanner
    return yaml


def _without_separating_tabs(text: str) -> str:
    """Return `text` with a space for each tab, except in indentation, quotes and blocks.  The library refuses those tabs."""
    spaced = re.sub(r"\S.*", lambda line: line[0].replace("\t", " "), text)
    if spaced == text:
        return text
    characters = list(spaced)
    for token in _new_parser().scan(spaced):
        if isinstance(token, ScalarToken) and not token.plain:
            span = slice(token.start_mark.index, token.end_mark.index)
            characters[span] = text[span]
    return "".join(characters)


def _as_go_prints(text: str) -> str:
    """Return the value of a variable that is written as a number or a date.  Compose parses it, so 3.10 becomes 3.1."""
    if date := re.fullmatch(r"(\d{4}-\d\d-\d\d)(?:T(\d\d:\d\d:\d\d)Z)?", text):
        return f"{date[1]} {date[2] or '00:00:00'} +0000 UTC"
    with suppress(ValueError):
        is_octal = re.fullmatch(r"[+-]?0\d+", text)
        integer = int(text, 8 if is_octal else 0)
        if -(2**63) <= integer < 2**64:
            return str(integer)
    with suppress(ValueError):
        number = Decimal(repr(float(text))).normalize()
        if number.is_finite():
            digits = len(number.as_tuple().digits)
            return f"{number:f}" if -4 <= number.adjusted() < 6 else f"{float(text):.{digits - 1}e}"
    return text
