"""The tasks, the starter files, and the options that start no program."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from mini_infra.learn.builds import SOLUTIONS, checker, kafka_wire, tasks
from tests.learn.builds.bugs import BUGS
from tests.learn.builds.checking import PYTHON, build, check
from tests.learn.nano.rules import FOLDER

each_subject = pytest.mark.parametrize("subject", SOLUTIONS)
each_subject_on_sockets = pytest.mark.parametrize("subject", [name for name in SOLUTIONS if name != "raft"])
FIRST_ANSWERS = {
    "lb": """async def copy(source, target):
                while data := await source.read(65536):
                    target.write(data)
                with suppress(OSError):
                    target.write_eof()
            from_backend, to_backend = await asyncio.open_connection(HOST, self.backends[0])
            with closing(to_backend):
                await asyncio.gather(copy(reader, to_backend), copy(from_backend, writer))""",
    "redis": 'if words[0].upper() == "PING": return Status("PONG")',
    "kv": """data = vars(self).setdefault("data", {})
        if method == "PUT": data[path] = body; return 204, {}, ""
        return (200, {}, data[path]) if path in data else (404, {}, "")""",
    "kafka": 'return {"error": 35 * bool(request["version"]), "apis": [{"key": 18}]}',
}


@pytest.mark.heavy
@each_subject_on_sockets
def test_each_stage_has_a_task_with_a_real_client_and_a_paragraph_of_the_chapter(subject):
    assert list(checker.stages_of(subject)) == [label for stage in "12345678" for label in tasks.labels(subject, stage)]
    for stage in range(1, 9):
        text = build(subject, "--stage", stage).output
        assert re.search(r"redis-cli|redis-benchmark|curl|kcat", text) and re.search(r"learn/\d-\w+.md: [A-Z]", text)
        assert max(map(len, text.splitlines())) <= 80
    assert all(words in build(subject).output for words in ("--peers", "Stage 1: ", *tasks.titles(subject).values()))


@pytest.mark.heavy
@each_subject_on_sockets
def test_each_stage_has_a_bug_that_can_be_planted(subject):
    planted = {str(bug.stage): compile(bug.planted(), bug.name, "exec") for bug in BUGS if bug.subject == subject}
    assert list(planted) == list(tasks.titles(subject))


def test_the_tasks_give_the_layouts_that_the_checker_uses():
    page = " ".join((tasks.FOLDER / "kafka.md").read_text().split())
    for name, key in kafka_wire.KEYS.items():
        api = kafka_wire.APIS[key]
        layout = f"{name}, key {key}, version {api.versions[0]} request {api.request} response {api.response}"
        assert " ".join(layout.split()) in page or name == "CreateTopics"


@each_subject
def test_the_solution_is_the_one_file_server(subject):
    assert build(subject, "--solution").output == (FOLDER / SOLUTIONS[subject]).read_text()


def test_a_learners_file_is_never_overwritten(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("my_kv.py").write_text("mine")
    assert (build("kv", "--starter").exit_code, Path("my_kv.py").read_text()) == (1, "mine")


@pytest.mark.parametrize(
    "words", ["rediss", "kv --stage 0", "kv --stage 9", "kv --stage 1a", "kv --repeat 0", "kv --solution -- true"]
)
def test_wrong_arguments_are_a_usage_error(words):
    assert build(*words.split()).exit_code == 2


@pytest.mark.processes
@each_subject_on_sockets
def test_the_starter_fails_stage_1_and_passes_it_with_a_few_lines(subject, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    build(subject, "--starter")
    file = Path(f"my_{subject}.py")
    subprocess.run([sys.executable, "-m", "ruff", "check", "--select=F", file], check=True)
    code, output = check(subject, 1, *PYTHON, file)
    assert code == 1 and all(f"\n  {label} " in output for label in ("sent", "expected", "received"))
    file.write_text(file.read_text().replace("# TODO: stage 1 begins here.", FIRST_ANSWERS[subject]))
    assert check(subject, 1, *PYTHON, file)[0] == 0
