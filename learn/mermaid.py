"""Draws the Mermaid blocks of all pages as SVG files, so that the book needs no Mermaid.  `make learn` runs it.

A file is named by the hash of its block.  So only a new or changed block is drawn, and only that needs Node.js and Chromium.
"""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from lab.dashboard.reading import DIAGRAMS, diagram_of, markdown, readable_files

ROOT = Path(__file__).parent.parent
MERMAID = "@mermaid-js/mermaid-cli@12.2.0"
SETTINGS = {
    "theme": "neutral",
    "themeCSS": ".edgeLabel rect { opacity: 1 !important; }",  # no line runs through a label
    "look": "classic",
    "layout": "dagre",
    "fontFamily": "sans-serif",
    "htmlLabels": False,  # labels of HTML would be cut off in a wider font
    "flowchart": {
        "useMaxWidth": False,
        "rankSpacing": 24,
        "nodeSpacing": 30,
        "minNodeWidth": 0,
        "padding": 8,
        "wrappingWidth": 150,
    },
    "sequence": {"useMaxWidth": False, "mirrorActors": False, "height": 40, "width": 100, "actorMargin": 24},
    "state": {"useMaxWidth": False, "minNodeWidth": 0},
}


def blocks() -> dict[Path, str]:
    """Return the Mermaid blocks of all pages that the book serves, by the files of their diagrams."""
    texts = (path.read_text(encoding="utf-8") for path in readable_files().values() if path.suffix == ".md")
    tokens = (token for text in texts if "mermaid" in text for token in markdown.parse(text))
    return {ROOT / diagram_of(token.content): token.content for token in tokens if token.info == "mermaid"}


def draw(missing: dict[Path, str]) -> None:
    """Draw each block into its file, in one run of Mermaid's command line."""
    chromium = shutil.which("chromium-headless-shell") or shutil.which("chromium")
    if not (chromium and shutil.which("npx")):
        sys.exit("A Mermaid block has changed.  To draw it, put npx (Node.js) and chromium on the PATH.")
    # Chromium refuses to use its sandbox as root.
    browser = {"executablePath": chromium, "args": ["--no-sandbox"] if os.geteuid() == 0 else []}
    with TemporaryDirectory() as folder:
        Path(folder, "in.md").write_text("".join(f"```mermaid\n{each}```\n\n" for each in missing.values()), "utf-8")
        Path(folder, "settings.json").write_text(json.dumps(SETTINGS))
        Path(folder, "browser.json").write_text(json.dumps(browser))
        command = ["npx", "--yes", MERMAID, "-i", "in.md", "-o", "out.md", "-c", "settings.json", "-p", "browser.json"]
        subprocess.run(command, cwd=folder, env=os.environ | {"PUPPETEER_SKIP_DOWNLOAD": "1"}, check=True)
        for number, file in enumerate(missing, 1):
            shutil.copyfile(Path(folder, f"out-{number}.svg"), file)


def main() -> None:
    """Draw the missing diagrams, and delete those that no page has any more."""
    wanted = blocks()
    if missing := {file: block for file, block in wanted.items() if not file.exists()}:
        draw(missing)
    for file in set((ROOT / DIAGRAMS).glob("*.svg")) - set(wanted):
        file.unlink()


if __name__ == "__main__":
    main()
