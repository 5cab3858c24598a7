"""Each accident in a learner's file gets a short message with the learner's own line."""

import sys
from pathlib import Path

import pytest

from mini_infra.learn.exercises import load
from mini_infra.learn.exercises.guard import Mistake, brief, fits, read_answer
from mini_infra.learn.exercises.stages import judge_of

HEAD = "def high_watermark(leader_end, follower_ends, in_sync):\n"
CALL = "The call was:\n  high_watermark(leader_end=7, follower_ends={2: 5}, in_sync=[2])"


@pytest.fixture
def answer_in(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def read(text):
        (tmp_path / "mine.py").write_bytes(text.encode() if isinstance(text, str) else text)
        return read_answer(load("high-watermark"), (tmp_path / "mine.py").relative_to(tmp_path))

    yield read
    sys.modules.pop("my_tools", None)


def message_of(answer_in, text):
    with pytest.raises(Mistake) as raised:
        answer_in(text)(7, {2: 5}, [2])
    return str(raised.value)


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("body", "what", "line"),
    [
        ("return follower_ends[1]", "Your code has raised KeyError: 1", 2),
        ("return min([])", "Your code has raised ValueError: min()", 2),
        ("return high_watermark(leader_end, {}, [])", "Your code has raised RecursionError", 2),
        ("raise SystemExit", "Your code has raised SystemExit\n", 2),
        ("return input()", "Your code has raised EOFError", 2),
        ("while True: pass", "Your code is still running after 1,000,000 steps.  Does this loop end?", 2),
        ("end = 1\n    return [end]", "Your function has returned [1], but the type of its result must be int.\n", 3),
        ("return 5 / 1", "Your function has returned 5.0, but", 2),
        ("print(5)", "Your function has returned None, but the type of its result must be int.  Is a `return`", 2),
    ],
)
def test_an_accident_in_a_call_names_the_line_and_the_call(answer_in, capsys, body, what, line):
    before = sys.gettrace(), sys.stdout, sys.stdin
    message = message_of(answer_in, f"{HEAD}    {body}\n")
    assert message.startswith(what)
    assert message.endswith(f"\n  mine.py, line {line}:\n    {body.splitlines()[-1].strip()}\n{CALL}")
    assert (sys.gettrace(), sys.stdout, sys.stdin) == before and capsys.readouterr() == ("", "")


@pytest.mark.heavy
@pytest.mark.parametrize("caught", ["Exception", ""])
def test_an_endless_loop_ends_although_it_catches_exceptions(answer_in, caught):
    loop = f"    while True:\n        try:\n            leader_end += 1\n        except {caught}:\n            pass\n"
    assert "Does this loop end?" in message_of(answer_in, HEAD + loop)


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("text", "beginning", "end"),
    [
        (f"{HEAD}    return (\n", "Python cannot read your file: '(' was never closed", "line 2:\n    return ("),
        (f"{HEAD}return 1\n", "Python cannot read your file: expected an indented block", "line 2:\n    return 1"),
        ("import nmupy\n", "Your code has raised ModuleNotFoundError", "line 1:\n    import nmupy"),
        ("while True: pass\n", "Your code is still running", "line 1:\n    while True: pass"),
        ("def watermark(a, b, c): return 1\n", "mine.py must have a function", HEAD.strip()),
        ("def high_watermark(a, b): return 1\n", "mine.py must have a function", HEAD.strip()),
        (f"{HEAD}    raise NotImplementedError\n", "Your answer is still missing.", "raise NotImplementedError"),
        (b"\xff\xfe\x00", "", ""),
    ],
)
def test_a_file_that_gives_no_function_is_explained(answer_in, text, beginning, end):
    message = message_of(answer_in, text)
    assert message.startswith(beginning) and message.endswith(end) and len(message.splitlines()) <= 3


@pytest.mark.parametrize(
    ("text", "what"),
    [
        (f"\n{HEAD}    yield 5", "no generator or coroutine"),
        (f"\nasync {HEAD}    return 5", "no generator or coroutine"),
        (f"\nasync {HEAD}    yield 5", "no generator or coroutine"),
        (f"@cache\n{HEAD}    return 5", "unhashable"),
        ("\nhigh_watermark = cache(lambda a, b, c: 5)", "unhashable"),
    ],
)
def test_a_call_that_never_reaches_the_body_names_the_definition(answer_in, text, what):
    message = message_of(answer_in, f"from functools import cache\n{text}\nif __name__ == '__main__': pass\n")
    assert what in message and "mine.py, line 3:" in message


def test_the_file_is_a_module_in_which_dataclasses_and_decorators_work(tmp_path):
    (tmp_path / "mine.py").write_text(
        "from __future__ import annotations\nimport dataclasses, functools\n"
        "@dataclasses.dataclass\nclass Key:\n    uses: int\n"
        "@functools.cache\ndef lfu_badness(uses, idle):\n    return idle - Key(uses).uses\n"
    )
    answer = read_answer(load("eviction"), tmp_path / "mine.py")
    assert judge_of(load("eviction"), answer)(answer(12, 2), 12, 2) is None


@pytest.mark.heavy
def test_a_file_beside_the_answer_is_imported_anew_for_each_check_and_its_loops_end(answer_in):
    text, path = f"from my_tools import end\n{HEAD}    return end(5)\n", list(sys.path)
    Path("my_tools.py").write_text("def end(at):\n    return at\n")
    assert answer_in(text)(7, {}, []) == 5 and sys.path == path
    Path("my_tools.py").write_text("def end(at):\n    while at:\n        at += 1\n")
    assert "Does this loop end?\n  mine.py, line 3:" in message_of(answer_in, text)


def test_the_learner_may_rename_parameters_and_cannot_change_the_servers_values(answer_in):
    ends, in_sync = {2: 5}, [2]
    answer = answer_in("def high_watermark(a, b, c):\n    c.append(a)\n    return b.pop(2)\n")
    assert (answer(7, ends, in_sync), ends, in_sync) == (5, {2: 5}, [2])


def test_only_the_first_lines_of_a_calls_output_are_kept(answer_in):
    answer = answer_in(f"{HEAD}    for each in range(9999):\n        print('at', each)\n    return 1\n")
    answer(7, {}, [])
    assert answer.guard.printed == "at 0\nat 1\nat 2\n"
    assert answer.guard.prints == "  mine.py, line 3:\n    print('at', each)"


@pytest.mark.parametrize(
    ("kind", "right", "wrong"),
    [
        (int, 1, True),
        (float, 1, "1"),
        (bool, False, 0),
        (str | None, None, b""),
        (list[int], [1], [1, None]),
        (tuple[bool, float], (True, 1.5), (True,)),
        (tuple[str, ...], ("a", "b"), ["a"]),
        (dict[str, set[int]], {"a": {1}}, {"a": {"b"}}),
    ],
)
def test_a_result_is_held_against_its_annotation(kind, right, wrong):
    assert (fits(right, kind), fits(wrong, kind)) == (True, False)


def test_a_long_value_is_cut_short():
    assert brief(list(range(1000))).endswith("10, 11, ... 988 more]")
    assert len(brief("x" * 1000)) < 400
