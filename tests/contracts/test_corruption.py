"""A server whose folder is corrupt has all its data, or gets it from its peers, or says what is lost.

    run 1, stop ── run 2, stop ── corrupt one file or subfolder ── start ── read all items

The server never loses data silently, and it never ends in a traceback.  docs/backups.md lists what cannot be seen.
"""

import re
from contextlib import suppress
from fnmatch import fnmatchcase

import pytest

from tests.contracts.each_server import each_case, each_planted_bug, planted
from tests.contracts.subject import Refused, play

OTHER_ITEMS = 1000  # the first number of the items of another server


def two_runs(case, seed, first):
    """Return the subject after two runs, and the images of its disks after each."""

    async def scenario(subject):
        images = []
        for number in (first, first + 100):
            await subject.start()
            await case.run(subject, number)
            await subject.stop()
            images.append(subject.images())
        return subject, *images

    return play(case.subject, scenario, seed)


def flipped(content, position):
    return content[:position] + bytes([content[position] ^ 4]) + content[position + 1 :]


def corruptions_of(path, image, older, other):
    """Yield the name of each corruption of a file or a folder, and the files and folders that then take its place."""

    def part_of(whole):
        return {name: content for name, content in whole.items() if f"{name}/".startswith(f"{path}/")}

    content = image[path]
    yield "missing", {}
    yield "emptied", {path: None if content is None else b""}
    if content:
        yield from (("cut", {path: content[:size]}) for size in (len(content) // 2, len(content) - 1))
        yield from (
            ("bit", {path: flipped(content, position)}) for position in (0, len(content) // 2, len(content) - 1)
        )
    yield from ((name, part_of(whole)) for name, whole in (("older", older), ("foreign", other)) if path in whole)


def outcome(case, written, images):
    """Start on `images`, and return what is wrong, or ""."""

    async def scenario(subject):
        subject.restore(images, written.world.loop.now)
        subject.owed, subject.allowed = written.owed, written.allowed
        if len(subject.hosts) > 1:
            with suppress(Refused):  # the other nodes serve
                await subject.start()
            return await subject.what_is_wrong()
        try:
            await subject.start()
            wrong = await subject.what_is_wrong()
        except Refused:
            return ""
        return "" if any(re.search(case.says_loss, record.getMessage()) for record in subject.log) else wrong

    try:
        return play(case.subject, scenario)
    except Exception as error:
        return f"FAILED with {error!r}"


def violations(case):
    written, older, images = two_runs(case, seed=1, first=0)
    _, _, other = two_runs(case, seed=2, first=OTHER_ITEMS)
    host, folder = written.hosts[0], written.folder
    image, unused = images[host], set(case.unseen)

    # Without corruption, all items are there, and no loss is reported.
    async def intact(subject):
        subject.restore(images, written.world.loop.now)
        subject.owed, subject.allowed = written.owed, written.allowed
        await subject.start()
        return await subject.what_is_wrong(), [
            each for each in subject.log if re.search(case.says_loss, each.getMessage())
        ]

    assert written.owed and play(case.subject, intact) == ("", [])

    # A single node cannot know that its whole folder was replaced.  A cluster can.
    tried = [image]
    for path in (name for name in image if name.startswith(f"{folder}/") or (name == folder and len(images) > 1)):
        rest = {name: content for name, content in image.items() if not f"{name}/".startswith(f"{path}/")}
        for corruption, replacement in corruptions_of(path, image, older[host], other[host]):
            if (corrupted := rest | replacement) not in tried:
                tried.append(corrupted)
                if wrong := outcome(case, written, images | {host: corrupted}):
                    rows = {row for row in case.unseen if fnmatchcase(path, row[0]) and corruption in row[1].split()}
                    unused -= rows
                    if not rows or wrong.startswith("FAILED"):
                        yield f"{path}, {corruption}: {wrong}"
    assert not unused, "these exceptions are not needed"


@pytest.mark.slow
@each_case("FOLDERS")
def test_a_corrupt_folder_never_loses_data_silently(case):
    assert list(violations(case)) == []


@each_planted_bug("FOLDERS")
def test_the_contract_catches_a_planted_bug(row, name):
    with planted(row, name) as case:
        assert next(violations(case), None)
