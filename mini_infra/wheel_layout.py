"""How the wheel is laid out: our packages under `mini_infra/parts`, and beside them the line that makes them importable.

Hatch calls this hook for each wheel it builds.  An editable installation is a wheel as well, but one that only points to the
checkout: a copy of the packages beside it would soon be an old one.

Type checkers run no finders, so the wheel has stubs that show them `mini_infra.ratelimit` and `ratelimit` as one package.
"""

from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

PATH_LINE = "zz_mini_infra.pth"
"""Python reads the `.pth` files of site-packages in the order of their names, and this one should be late."""
LIBRARIES = ("durable", "hashring", "raft", "ratelimit", "serving", "simulation")
"""The packages that other programs use as libraries (docs/surface.md)."""


class WheelLayout(BuildHookInterface[Any]):
    """Moves the packages that pyproject.toml lists to their place in the wheel."""

    PLUGIN_NAME = "custom"

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Tell hatch which files to take from where.  `version` is "standard" or "editable"."""
        root = Path(self.root)
        included = build_data["force_include"]
        finder = str(root / "mini_infra/bare_names.py")
        if version == "editable":
            return
        for package in self.config["parts"]:
            included[str(root / package)] = f"mini_infra/parts/{package}"
        for package in self.config["without-bare-name"]:
            included[str(root / package)] = f"mini_infra/{package}"
        for name in self.config["manual"]:
            included[str(root / name)] = f"mini_infra/manual/{name}"
        included[finder] = "mini_infra/parts/mini_infra_bare_names.py"
        included[str(root / "mini_infra" / PATH_LINE)] = PATH_LINE
        self._stubs = TemporaryDirectory()
        for place, text in stubs(root):
            file = Path(self._stubs.name, place.replace("/", "."))
            file.write_text(text, encoding="utf-8")
            included[str(file)] = place

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        """Delete the stubs, which are in the wheel now."""
        if version != "editable":
            self._stubs.cleanup()


def stubs(root: Path) -> Iterator[tuple[str, str]]:
    """Yield the place in the wheel and the text of each stub.

    The prefixed name usually re-exports the bare one.  For `ratelimit` it is the other way round, because that package
    must keep its types where the bare name is somebody else's.
    """
    for package in LIBRARIES:
        for source in sorted((root / package).rglob("*.py")):
            path = source.relative_to(root).with_suffix("").as_posix()
            module = path.removesuffix("/__init__").replace("/", ".")
            if package == "ratelimit":
                yield f"mini_infra/{path}.pyi", f"{source.read_text(encoding='utf-8')}# A copy of parts/{path}.py\n"
                yield f"mini_infra/parts/{path}.pyi", f"from mini_infra.{module} import *\n"
            else:
                yield f"mini_infra/{path}.pyi", f"from {module} import *\n"
