"""The description and the links that a package index shows.  Hatch calls this hook for each build.

An index cannot follow the README's relative links.  If the repository has a public URL, they are made absolute.
Otherwise they become plain text.
"""

import re
from pathlib import Path
from typing import Any

from hatchling.metadata.plugin.interface import MetadataHookInterface

RELATIVE_LINK = re.compile(r"\[([^]]+)\]\((?!\w+:|#)([^)\s]+)\)")
RELATIVE_PICTURE = re.compile(f"!{RELATIVE_LINK.pattern}")


class PackagePage(MetadataHookInterface):
    """Sets `readme` and `urls` from the key `repository` in pyproject.toml."""

    PLUGIN_NAME = "custom"

    def update(self, metadata: dict[str, Any]) -> None:
        repository = self.config["repository"].rstrip("/")
        files = f"{repository}/blob/main"
        readme = Path(self.root, "README.md").read_text(encoding="utf-8")
        readme = RELATIVE_PICTURE.sub(rf"![\1]({repository}/raw/main/\2)" if repository else "", readme)
        text = RELATIVE_LINK.sub(lambda link: f"[{link[1]}]({files}/{link[2]})" if repository else link[1], readme)
        metadata["readme"] = {"content-type": "text/markdown", "text": text}
        urls = {"Source": repository, "Documentation": f"{files}/README.md", "Changelog": f"{files}/CHANGELOG.md"}
        metadata["urls"] = urls if repository else {}
