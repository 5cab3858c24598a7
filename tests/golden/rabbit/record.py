"""Ask the real broker again, and write its answers into the stories.

    python -m tests.golden.rabbit.record [theme ...] [--at PORT,MANAGEMENT_PORT] [--check]

With --check nothing is written: the broker must repeat the recorded answers.  Do this after a recording, to see that no
answer was chance.
"""

import argparse
import difflib

from tests.golden.rabbit.play import STORIES, lines_of, play, read_stories, write_stories
from tests.golden.rabbit.real import real_world


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.golden.rabbit.record", description=__doc__)
    parser.add_argument("themes", nargs="*")
    parser.add_argument("--at", default="", metavar="PORT,MANAGEMENT_PORT", help="a broker that runs already")
    parser.add_argument("--only", default="", help="stories whose title contains this")
    parser.add_argument("--check", action="store_true", help="compare, and write nothing")
    arguments = parser.parse_args()
    with real_world(arguments.at) as world:
        for path in sorted(STORIES.glob("*.txt")):
            if arguments.themes and path.stem not in arguments.themes:
                continue
            before = path.read_text().splitlines()
            stories = read_stories(path)
            for story in stories:
                if arguments.only in story.title:
                    for line, answers in play(story, world):
                        line.answers = answers
            if arguments.check:
                after = lines_of(stories)
                print("\n".join(difflib.unified_diff(before, after, "recorded", "now", lineterm="")))
            else:
                write_stories(path, stories)
            print(f"{path.stem}: {len(stories) - 1} stories")


if __name__ == "__main__":
    main()
