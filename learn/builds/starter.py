"""Makes the starter files.  A line `# copy: NAME ...` of a template becomes those definitions of the one-file server."""

import ast
import re
from pathlib import Path

from . import SOLUTIONS

FOLDER = Path(__file__).parent


def solution(subject: str) -> str:
    return (FOLDER.parent / "nano" / SOLUTIONS[subject]).read_text(encoding="utf-8")


def starter(subject: str) -> str:
    source = solution(subject)
    definitions = {}
    for node in ast.parse(source).body:
        name = ast.unparse(node.targets[0]) if isinstance(node, ast.Assign) else getattr(node, "name", "")
        first_line = min(each.lineno for each in [node, *getattr(node, "decorator_list", [])])
        definitions[name] = "\n".join(source.splitlines()[first_line - 1 : node.end_lineno])

    def copy(line: re.Match[str]) -> str:
        return "\n\n\n".join(definitions[name] for name in line[1].split())

    template = (FOLDER / f"starters/{subject}.txt").read_text(encoding="utf-8")
    if "__main__" not in template:
        template += "\n\n" + (FOLDER / "starters/main.txt").read_text(encoding="utf-8")
    return re.sub(r"^# copy: (.+)", copy, template, flags=re.MULTILINE)
