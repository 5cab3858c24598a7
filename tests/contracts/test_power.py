"""The power may fail at every step of a procedure that moves, copies or deletes data.  What was called durable survives.

Random faults seldom fall between two system calls, so they miss a wrong order of fsyncs.  Here a procedure runs once.
Before each change of a disk, and after each acknowledgement, we work out what a power failure of all hosts could leave.
The server must start on each of these images, and have all that it had acknowledged until then.

Source: Pillai et al., "All File Systems Are Not Created Equal" (OSDI 2014).
"""

import ast
import sys
from pathlib import Path
from random import Random

import pytest

from mini_infra import PARTS
from simulation.disk import NameChange
from tests.contracts.each_server import cases_of, declared, each_case, each_planted_bug, each_server, planted
from tests.contracts.subject import play

MOVING = {"rename", "unlink", "truncate", "replace_file", "replace_file_soon", "rewrite_or_sync"}
"""The calls that move or delete data."""


def images_of(disk, random, zeros):
    """Return the worst that a power failure may leave of the changes that are not durable yet, and a random mixture."""
    return [
        disk.image(lambda change: False),
        disk.image(lambda change: True),
        disk.image(lambda change: isinstance(change, NameChange | int), torn=True),  # names, but no bytes
        disk.image(lambda change: isinstance(change, NameChange | int), zeros=zeros),  # names and sizes, as on ext4
        disk.image(lambda change: not isinstance(change, NameChange)),  # bytes, but no names
        disk.image(
            lambda change: isinstance(change, int) or (isinstance(change, NameChange) and not change.new)
        ),  # removals
        disk.image(lambda change: random.random() < 0.5, torn=True),
    ]


def record(case):
    """Run a procedure.  Return what a power failure may leave at each step, and the functions that changed a disk."""
    crashes, functions, random = {}, set(), Random(0)

    async def scenario(subject):
        disks = [subject.world.host(name).disk for name in subject.hosts]

        def look(step):
            promised = frozenset(subject.owed), frozenset(subject.allowed)
            for images in zip(*(images_of(disk, random, case.zeros) for disk in disks), strict=True):
                # An image that occurs at several steps must keep the guarantees of each.
                key = tuple(tuple(image.items()) for image in images)
                crashes.setdefault(key, (step, subject.world.loop.now, set()))[2].add(promised)

        def before_change(path):
            frame = caller = sys._getframe(2)
            while frame:
                functions.add((frame.f_code.co_filename, frame.f_code.co_name))
                frame = frame.f_back
            look(f"{caller.f_code.co_qualname} changes {path}")

        await subject.start()
        await case.prepare(subject)
        for disk in disks:
            disk.begin = before_change
        subject.on_acknowledged = lambda: look("a client has its acknowledgement")
        await case.run(subject)
        look("the procedure has ended")

    play(case.subject, scenario)
    return crashes, functions


def violations(case):
    crashes, functions = record(case)
    assert functions, "the procedure has not changed any disk"
    for images, (step, age_s, guarantees) in crashes.items():

        async def scenario(subject, images=images, age_s=age_s, guarantees=guarantees):
            subject.restore({name: dict(image) for name, image in zip(subject.hosts, images, strict=True)}, age_s)
            subject.owed = frozenset.union(*(owed for owed, _ in guarantees))
            subject.allowed = frozenset.intersection(*(allowed for _, allowed in guarantees))
            await subject.start()
            return await subject.what_is_wrong()

        try:
            wrong = play(case.subject, scenario)
        except Exception as error:
            wrong = repr(error)
        if wrong:
            yield f"the power fails when {step}: {wrong}"


@pytest.mark.slow
@each_case("POWER")
def test_the_power_may_fail_at_every_step(case):
    assert list(violations(case)) == []


def functions_that_move_data(package):
    """Return the file and the name of each function of a package that renames, deletes, cuts or replaces a file."""
    found = set()
    for path in (PARTS / package).rglob("*.py"):
        text = path.read_text()
        for function in ast.walk(ast.parse(text)) if any(f"{name}(" in text for name in MOVING) else ():
            if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
                called = [node.func for node in ast.walk(function) if isinstance(node, ast.Call)]
                if any(getattr(each, "attr", getattr(each, "id", "")) in MOVING for each in called):
                    found.add((str(path), function.name))
    return found


@pytest.mark.heavy
@each_server
def test_every_function_that_moves_data_is_part_of_a_procedure(row):
    reached = set().union(*(record(case)[1] for case in cases_of(row, "POWER").values()))
    left_out = functions_that_move_data(row.fixture.package) - reached
    names = {f"{Path(path).relative_to(PARTS)}: {function}" for path, function in left_out}
    assert names == set(declared(row, "IN_NO_PROCEDURE") or {})


@each_planted_bug("POWER")
def test_the_contract_catches_a_planted_bug(row, name):
    with planted(row, name) as case:
        assert next(violations(case), None)
