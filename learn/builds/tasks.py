"""Reads the tasks from their Markdown pages, and lays them out for a terminal."""

import re
from pathlib import Path
from string import ascii_lowercase
from textwrap import fill, indent

from tooling.terminal import WIDTH

FOLDER = Path(__file__).parent
LINK = re.compile(r'\[([^]]+)\]\([^ )]+(?: "[^"]*")?\)')
CHAPTER_LINK = re.compile(r"In the chapter: \[(?P<phrase>.+)\]\(\.\./(?P<page>.+)#.+\)\.")


def sections(page: str) -> dict[str, str]:
    """Return the text under each heading of a page."""
    _, *parts = re.split(r"^##? (.+)\n", (FOLDER / page).read_text(encoding="utf-8"), flags=re.MULTILINE)
    return dict(zip(parts[::2], parts[1::2], strict=True))


def titles(subject: str) -> dict[str, str]:
    """Return the title of each stage by its label.  A label is a number such as 4, or that of a step such as 5a."""
    return dict(heading.split(". ", 1) for heading in sections(f"{subject}.md") if heading[0].isdigit())


def labels(subject: str, stage: str | None) -> list[str]:
    """Return the labels that a learner means.  A number means all its steps, and None means all stages."""
    return [label for label in titles(subject) if stage in (None, label, label.rstrip(ascii_lowercase))]


def introduction(subject: str) -> str:
    """Return the top of a subject's page, and how the program is run.  If the page does not say that, the README does."""
    own = sections(f"{subject}.md")
    title = next(iter(own))
    program = own.get("Your program") or sections("README.md")["Your program"]
    return laid_out(title, own[title]) + "\n\n" + laid_out("Your program", program)


def task(subject: str, label: str) -> str:
    title = titles(subject)[label]
    text = sections(f"{subject}.md")[f"{label}. {title}"]
    return laid_out(f"Stage {label}: {title}", CHAPTER_LINK.sub(quote_chapter, text))


def quote_chapter(link: re.Match[str]) -> str:
    """Return the paragraph of a chapter from the link's words to its last full stop."""
    chapter = (FOLDER.parent / link["page"]).read_text(encoding="utf-8")
    chapter = LINK.sub(r"\1", chapter)  # the phrase may have a link in it
    paragraphs = (" ".join(text.replace("**", "").split()) + " " for text in chapter.split("\n\n"))
    text = next(each for each in paragraphs if link["phrase"] in each)
    return f"From the chapter learn/{link['page']}: {text[text.index(link['phrase']) : text.rindex('. ')]}."


def laid_out(title: str, markdown: str) -> str:
    """Return a section as plain text.  Prose is wrapped, and code is indented."""
    blocks = [f"{title}\n{'=' * len(title)}"]
    for index, part in enumerate(re.split(r"^```.*\n", markdown, flags=re.MULTILINE)):
        if index % 2:
            blocks.append(indent(part.rstrip(), "  "))
        else:
            paragraphs = LINK.sub(r"\1", part).replace("**", "").strip().split("\n\n")
            blocks += ["\n".join(map(wrapped, re.split(r"\n(?=- )", each))) for each in paragraphs if each]
    return "\n\n".join(blocks)


def wrapped(text: str) -> str:
    return fill(" ".join(text.split()), WIDTH, subsequent_indent="  " * text.startswith("- "), break_on_hyphens=False)
