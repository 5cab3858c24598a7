"""One YAML file as dicts, lists and texts.

The library parses YAML 1.2, in which `no` and `22:22` are texts.  This module builds the values itself, so that it can
count what the anchors expand to: nine lines with nine aliases each would otherwise fill the memory.
"""

from pathlib import Path
from typing import Any

from ruamel.yaml import YAML, MappingNode, Node, ScalarNode
from ruamel.yaml.error import YAMLError

from lab.up.compose.variables import ComposeError, read_text

SIZE_MAX = 2_000_000
NODE_SIZE = 20
"""A file may expand to SIZE_MAX characters.  Each value counts as NODE_SIZE more than its text."""

Place = tuple[str, ...]


class YamlFile:
    """The content of a file.  Raises ComposeError.

    content    numbers stay the texts that were written
    replaced   the places with the tag `!reset` or `!override`, where the values of earlier files do not count
    """

    def __init__(self, path: Path) -> None:
        self.path, self._size = path, 0
        self.replaced: list[Place] = []
        yaml = YAML(typ="safe", pure=True)
        yaml.composer.warn_double_anchors = False
        try:
            root = yaml.compose(read_text(path))
            self.content: Any = self._value(root, ()) if root else None
        except YAMLError as error:
            mark = getattr(error, "problem_mark", None)
            problem = getattr(error, "problem", None) or str(error).splitlines()[0]
            raise ComposeError(f"{path}{f', line {mark.line + 1}' if mark else ''}: {problem}") from None
        except RecursionError:
            raise ComposeError(f"{path}: an anchor contains itself, or the values are nested too deeply") from None

    def _value(self, node: Node, place: Place) -> Any:
        self._size += NODE_SIZE + len(node.value)
        if self._size > SIZE_MAX:
            raise ComposeError(f"{self.path}: its anchors expand to more than {SIZE_MAX} characters")
        if isinstance(node, MappingNode):
            return self._mapping(node, place)
        if not isinstance(node, ScalarNode):
            return [self._value(each, place) for each in node.value]
        kind = str(node.tag).rpartition(":")[2]
        return None if kind == "null" else node.value.lower() if kind == "bool" else node.value

    def _mapping(self, node: Node, place: Place) -> dict[str, Any]:
        """Return a mapping.  Its own keys win over those that `<<` brings, and of these the first one wins."""
        own: dict[str, Any] = {}
        inherited: dict[str, Any] = {}
        for key, value in node.value:
            where, name = f"{self.path}, line {key.start_mark.line + 1}", str(self._value(key, place))
            if name == "<<":
                others = self._value(value, place)
                for other in others if isinstance(others, list) else [others]:
                    if not isinstance(other, dict):
                        raise ComposeError(f"{where}: << needs a mapping, or a list of them")
                    inherited = other | inherited
            elif name in own:
                raise ComposeError(f"{where}: {name} occurs twice")
            else:
                if value.tag in ("!reset", "!override"):
                    self.replaced.append((*place, name))
                if value.tag != "!reset":
                    own[name] = self._value(value, (*place, name))
        return inherited | own
